#!/bin/sh
# kvd's own data fills its disk. Whatever frees space is accepted, and after a third of the keys has gone writes come
# back by themselves.
# ROUNDS lists NODES:VALUE_BYTES:HOW, where HOW is del, restart (and then del), expire, flush, drop, or whole (del,
# with all keys in one partition).
# test: soak
if [ -z "${KVD_TEST_NAMESPACE:-}" ]; then
    unshare -rm mount -t tmpfs none /mnt 2>/dev/null || {
        echo "skipped: no user namespaces here, so no file system of our own"
        exit 0
    }
    exec env KVD_TEST_NAMESPACE=1 unshare -rm sh "$0" "$@"
fi
. "$(dirname "$0")/lib.sh"
export KVD_STORAGE_RESERVE=4MiB KVD_STORAGE_SEGMENT=1MiB KVD_STORAGE_SEGMENT_MAX=1MiB KVD_LIMIT_VALUE=64KiB
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s # a sanitized node takes seconds over a pipeline
disks=
disks_end() {
    for d in $disks; do umount -l "$d"; done
    disks=
}
let_go() {
    status=$?
    disks_end
    (exit $status)
    cleanup
}
trap let_go EXIT
cli() { redis-cli -h 127.0.0.1 -p "$P" "$@"; }

cluster_on_small_disks() { # NODES
    cluster up --nodes "$1" --base-port "$P" >/dev/null || die "up"
    cluster down >/dev/null || die "down"
    for data in "$T"/c/node-*/data; do
        mv "$data" "$data.old"
        mkdir "$data"
        mount -t tmpfs -o size=40m,mode=700 none "$data" || die "mount"
        disks="$disks $data"
        cp -a "$data.old/." "$data/" || die "copy"
    done
    cluster up >/dev/null || die "up on small disks"
}
# Runs COMMAND KEY ARGUMENT for every STEP-th key of a range. With a database, one key in three goes there.
each() { # COMMAND FIRST END STEP [ARGUMENT]
    awk -v c="$1" -v i="$2" -v end="$3" -v step="$4" -v arg="${5:-}" -v db="$db" -v home="$home" 'BEGIN {
        if (home) printf "SELECT %d\r\n", home
        for (; i < end; i += step) {
            if (db) printf "SELECT %d\r\n", (i % 3 == 0 ? db : 0)
            printf "%s k%d %s\r\n", c, i, arg
        } }' | cli --pipe >"$T/pipe" 2>&1
}
fill() { # VALUE_BYTES; sets `keys`
    value=$(base64 -w 0 /dev/urandom | head -c "$1") batch=$((400000 / ($1 + 100) / 3 * 3)) keys=0 refusals=0
    while [ $refusals -lt 3 ]; do
        if each SET $keys $((keys + batch)) 1 "$value"; then
            keys=$((keys + batch)) refusals=0
        else
            refusals=$((refusals + 1))
            sleep 1
        fi
        [ $((keys * $1)) -lt 50000000 ] || die "the disk does not fill"
    done
    grep -q 'the device is full' "$T/pipe" || die "another refusal: $(head -n 1 "$T/pipe")"
    # The log of the last batch is freed each time, which can leave just enough room. Further keys use that up.
    for padding in $(seq 10 20); do
        [ "$(cli set probe 1)" = OK ] || return 0
        each SET $((padding * 1000000)) $((padding * 1000000 + batch)) 1 "$value"
        sleep 1
    done
    die "the disk does not stay full"
}
one_rule() { # the refusals come first: any deletion may bring writes back
    said=$(cli eval "return redis.call('lpush', KEYS[1], 1)" 1 queue; printf 'multi\ndel a\nset a b\nexec\n' | cli)
    [ "$(echo "$said" | grep -c 'device is full')" = 2 ] || die "a script or transaction adds data: $said; $(cli set a b)"
    expect BLPOP "queue 1" "$(cli blpop other queue 1 | xargs)"
    expect LREM 1 "$(cli lrem queue 0 2)"
    expect "a script that pops" 3 "$(cli eval "return redis.call('lpop', KEYS[1])" 1 queue)"
    expect "MULTI; LPOP; EXEC" 4 "$(printf 'multi\nlpop queue\nexec\n' | cli | tail -n 1)"
    expect "MULTI; DEL; EXEC" 1 "$(printf 'multi\ndel queue other\nexec\n' | cli | tail -n 1)"
}
delete_a_third() { # HOW
    case $1 in
    del | restart | whole) each DEL 0 "$keys" 3 ;;
    expire) each PEXPIRE 0 "$keys" 3 500 ;;
    flush) [ "$(cli flushall)" = OK ] ;;
    drop) kvctl keyspace drop db1 --yes db1 >"$T/pipe" 2>&1 ;;
    esac || die "$1 on a full disk: $(head -n 2 "$T/pipe")"
}

for round in ${ROUNDS:-1:200:restart 1:3000:expire 1:200:drop 1:16000:flush 1:1000:whole \
    3:16000:restart 3:500:del 3:3000:drop}; do
    nodes=${round%%:*} how=${round##*:} bytes=${round#*:} db=0 home=0
    [ "$how" != drop ] || db=1
    cluster_on_small_disks "$nodes"
    if [ "$how" = whole ]; then
        kvctl keyspace create db2 --partition hash:1 >/dev/null || die "create"
        home=2
    fi
    cli rpush queue 1 2 3 4 5 >/dev/null
    fill "${bytes%:*}"
    one_rule
    if [ "$how" = restart ]; then
        cluster kill all >/dev/null || die "kill"
        cluster start all --timeout 2 >/dev/null 2>&1 # which waits for a write
        until_ok 30 sh -c "redis-cli -p $P get k1 | grep -qF $value" || die "no start on a full disk"
    fi
    delete_a_third "$how"
    db=0
    until_ok 30 each SET $((keys + batch)) $((keys + batch + keys / 12)) 1 "$value" ||
        die "$round: no writes after deleting: $(head -n 1 "$T/pipe"); $(df -k "$T/c/node-1/data" | tail -n 1)"
    if [ "$how" != flush ]; then
        awk -v n="$keys" 'BEGIN { for (i = 0; i < n; i += 37) print "STRLEN k" i }' | cli -n "$home" >"$T/got"
        awk -v n="$keys" -v b=${#value} 'BEGIN { for (i = 0; i < n; i += 37) print (i % 3 ? b : 0) }' |
            cmp - "$T/got" || die "$round: keys are missing, or back"
    fi
    echo "ok: $round: full after $keys keys, and writable again"
    cluster kill all >/dev/null || die "kill"
    disks_end
    rm -rf "$T/c"
done
