#!/bin/sh
# A cluster of a release is filled, killed with -9 and upgraded node by node. At each step the release's kvctl
# and this one read everything back, and the release's libkv programs keep working.
# test: compat
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib_release.sh"
keyspaces="default hashed ranged listed"
addresses=127.0.0.1:$N,127.0.0.2:$N,127.0.0.3:$N
redis() { redis-cli -h 127.0.0."$1" -p "$P"; } # NODE; commands on stdin

write_batch() { # NAME: new rows in every keyspace, of which one is deleted again
    for label in de fr us; do seq 1 500 | sed "s|.*|$label/$1-&\tvalue & of $1|"; done >"$T/batch"
    for keyspace in $keyspaces; do
        old_kvctl --timeout 20s --keyspace "$keyspace" import - -q <"$T/batch" || die "$1: import into $keyspace"
        old_kvctl --keyspace "$keyspace" del "de/$1-1" >/dev/null || die "$1: del in $keyspace"
    done
    sed 1d "$T/batch" >>"$T/rows"
    sort -o "$T/rows" "$T/rows"
}
read_back() { # WHEN
    for keyspace in $keyspaces; do
        for client in old_kvctl kvctl; do
            $client --timeout 20s --keyspace "$keyspace" export - -q | grep -aE '^(de|fr|us)/' | sort |
                cmp - "$T/rows" || die "$1: $client finds other rows in $keyspace"
        done
    done
    old_kvctl get blob - | cmp - "$T/blob" || die "$1: the binary value differs"
    expect "$1: the version" "$version" "$(old_kvctl get lasting -o json | jq -c .version)"
    for through in 1 2 3; do
        expect "$1: expiry times through node $through" "$expires -2" \
            "$(printf 'PEXPIRETIME lasting\nPEXPIRETIME brief\n' | redis $through | xargs)"
    done
    runs=$((runs + 1))
    expect "$1: the release's example" "run number $runs" "$("$old/example" "$addresses" "$T/c/client.key" | grep ^run)"
}
check_floats() { # WHO
    "$B/float_cases" 500 >"$T/floats" || die "float_cases"
    awk '{ print "SET float", $1; print "INCRBYFLOAT float", $2 }' "$T/floats" | redis 1 |
        sed '/^OK$/d; /^$/d; s/.*not a valid float.*/invalid/; s/.*NaN or Infinity.*/infinite/' >"$T/sums"
    cut -d ' ' -f 3 "$T/floats" | cmp - "$T/sums" || die "INCRBYFLOAT of $1 gives other bytes"
}
upgrade() { # NODE
    cluster kill "$1" && cluster start "$1" || die "node $1 does not start on the release's data"
    expect "node $1 runs" "$(realpath "$B/kvd")" "$(readlink "/proc/$(cat "$T/c/node-$1/pid")/exe")"
}

old_cluster up --nodes 3 --base-port "$P" || die "up"
old_kvctl keyspace create hashed --partition hash:4 &&
    old_kvctl keyspace create ranged --partition range:e,g &&
    old_kvctl keyspace create listed --partition 'list:eu=de|fr,us=us' || die "keyspace create"
write_batch checkpoint
head -c 300000 "$old/kvd" >"$T/blob"
old_kvctl put blob - <"$T/blob" >/dev/null || die "put"
expires=$(($(date +%s%3N) + 86400000)) runs=0
expect "TTLs" 'OK OK' "$(printf 'SET lasting x PXAT %s\nSET brief x PX 1\n' $expires | redis 1 | xargs)"
version=$(old_kvctl get lasting -o json | jq -ce .version) || die "no version"
check_floats "the release"
for node in 1 2 3; do checkpoint $node; done
write_batch log

# Node 1 recovers from the release's crash together with two nodes of the release.
old_cluster kill all && old_cluster start 2 3 || die "restart"
upgrade 1
read_back "one node upgraded"
"$old/counts" "$addresses" "$T/c/client.key" 2 >"$T/counts" 2>"$T/counts.log" &
counter=$!
started="$started $counter"
for node in 2 3; do
    write_batch "before$node"
    upgrade $node
    read_back "$node nodes upgraded"
done
kill -TERM $counter
wait $counter || die "a client of the release failed during the upgrade"

write_batch upgraded
check_floats "this build"
cluster kill all && cluster start all || die "restart"
read_back "after a crash of the upgraded cluster"
expect "each increment took effect once" "$(cat "$T/counts")" \
    "$(old_kvctl scan --prefix count -o json | jq -s 'map(.value | tonumber) | add')"
# The releases take a partition whose leader is handing over for one without a quorum.
until_ok 10 old_kvctl status || die "the release's kvctl status"
# shellcheck disable=SC2086 # words
for command in 'node list' 'keyspace list' 'keyspace show listed' 'job list'; do
    old_kvctl $command >/dev/null || die "the release's kvctl $command"
done
old_kvctl get absent 2>/dev/null
expect "the exit code for a missing key" 3 $?
expect "replicas rebuilt from peers, which would hide unreadable data" '' \
    "$(grep -h replica-not-intact "$T"/c/node-*/log)"
cluster down || die "down"
