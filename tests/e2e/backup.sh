#!/bin/sh
# Backups of three nodes under transactions restore onto one node with every type, deadline and keyspace, and the bank's
# total. A damaged backup restores nothing. One survivor of a crash rebuilds a cluster.
. "$(dirname "$0")/lib.sh"
client() { P=$P /usr/bin/python3 -B tests/e2e/backup_client.py "$@"; } # VERB PORT [STOP_FILE]
target() { "$B/kvctl" --addr 127.0.0.1:$((P + 6)) --key "$T/d/client.key" "$@"; }
target_renew() {
    [ -z "${pid:-}" ] || { kill -9 "$pid" && wait "$pid"; }
    rm -rf "$T/d"
    "$B/kvd" --node-data "$T/d" --resp-port $((P + 5)) --native-port $((P + 6)) 2>>"$T/kvd.log" &
    pid=$!
    started="$started $pid"
    until_ok 30 target ready || die "the target does not start"
}
target_is_whole() { # WHAT
    client dump $((P + 5)) >"$T/got" || die "$1: no dump"
    cmp "$T/want" "$T/got" || die "$1: other data"
    client audit $((P + 5)) || die "$1: not of one instant"
    echo "ok: $1"
}
has_stepped() { [ "$(kvctl get step --keyspace sorted)" -gt 20 ]; }

cluster up --base-port "$P" >/dev/null || die "the cluster does not start"
pin
{
    kvctl keyspace create dropped --partition hash:1 &&
        kvctl keyspace drop dropped --yes dropped && # so that ids differ after a restore
        kvctl keyspace create plain &&
        kvctl keyspace create sorted --partition range:k --feed 1h &&
        kvctl keyspace create regions --partition 'list:eu=de,us=us' &&
        kvctl keyspace alter regions --group eu=jp --timeout 30s && # so that buckets do
        kvctl keyspace create visits --mode ap --conflict counter --partition hash:2 --write-quorum all &&
        kvctl keyspace create carts --mode ap --partition hash:2 --write-quorum all
} >/dev/null || die "keyspaces"
client fill "$P" || die "fill"
client dump "$P" >"$T/want" || die "dump"

client transfer "$P" "$T/enough" &
bank=$!
started="$started $bank"
until_ok 30 has_stepped || die "no traffic"
rounds=$(seq "$(sized 2 20)")
for n in $rounds; do kvctl backup create "$T/backup$n" || die "backup $n"; done
: >"$T/enough"
wait "$bank" || die "a client failed during a backup"
has_one_partition || crossed 1 2 3
kvctl backup create "$T/backup1" 2>/dev/null
expect "a backup is not overwritten" 2 $?

target_renew
cp -r "$T/backup1" "$T/bad"
rot_byte "$T/bad/000002.rows" 20
target backup restore "$T/bad" 2>"$T/why"
expect "a damaged backup is refused" 4 $?
grep -q '000002.rows: damaged' "$T/why" || die "the damaged file is not named: $(cat "$T/why")"
expect "and restores nothing" "0 default" "$(redis-cli -p $((P + 5)) dbsize) $(target keyspace list -o raw)"
rm "$T/bad/000001.rows"
expect "verify names each file" 2 "$("$B/kvctl" backup verify "$T/bad" 2>&1 | grep -c 'rows: damaged')"
sed -i 's/"keyspace": "sorted"/"keyspace": "regions"/' "$T/bad/manifest.json"
"$B/kvctl" backup verify "$T/bad" 2>&1 | grep -q 'manifest.json: damaged' || die "a changed manifest passes"

target backup restore "$T/backup1" || die "restore"
target_is_whole "the first backup"
expect "the feed is kept" 3600000 "$(target keyspace show sorted -o json | jq .feed_ms)"
expect "and the layouts" 'pinned adaptive' "$(target keyspace list -o json | jq -r '.layout // empty' | xargs)"
target backup restore "$T/backup1" 2>/dev/null
expect "a cluster with keys is refused" 4 $?
target keyspace create wide --partition hash:2 >/dev/null || die "a keyspace with other partitions"
for name in wide default; do
    target backup restore "$T/backup1" --keyspace plain --as $name --force 2>/dev/null || die "restore as $name"
    expect "$name stays as it was pinned" pinned "$(target keyspace show $name -o json | jq -r .layout)"
done
target keyspace drop wide --yes wide >/dev/null || die "drop"
for n in $rounds; do
    [ "$n" -gt 1 ] || continue
    target backup restore "$T/backup$n" --force 2>/dev/null || die "restore --force"
    target_is_whole "backup $n"
done

expect "the last writes reach all nodes" 2 \
    "$(printf 'HSET {a}large last write\nRPOP de/list\nWAIT 2 20000\n' | redis-cli -p "$P" | tail -n 1)"
kvctl incr page --keyspace visits >/dev/null
client dump "$P" >"$T/want" || die "dump"
for node in 1 2 3; do cluster kill "$node" >/dev/null; done
target_renew
target backup rebuild "$T/c/node-1/data" "$T/survivor" 2>"$T/why" || die "rebuild: $(cat "$T/why")"
grep -q 'keyspace default: writes after .* may be missing' "$T/why" || die "it does not say what may be missing"
target_is_whole "rebuilt from one survivor"
"$B/kvlog" verify "$T/c/node-1/data" >/dev/null || die "kvlog verify finds damage in a node with AP keyspaces"
