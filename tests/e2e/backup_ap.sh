#!/bin/sh
# A restore leaves exactly the backup's keys in an AP keyspace, or refuses before it deletes anything. A backup holds
# each key once, survives a rotten copy, and fails for a partition without an owner. Survivors without partition 0
# rebuild a cluster together, and their keyspaces grow back as nodes join.
# test: soak
. "$(dirname "$0")/lib.sh"
start_with_partitions 8 # the survivors must lack some partitions of `default`
each() { # KEYSPACE COMMAND: for the numbers 1 to 50, which stand for &
    { echo "select $1" && seq 50 | sed "s/.*/$2/"; } | redis-cli -p "$P"
}
found() { each "$1" 'get k&' | grep -c '^value'; } # KEYSPACE
range_of() { kvctl keyspace show "$1" -o json | jq '.ranges[0].id'; }
rot() { # NODE TEXT: wherever the state has it
    rot_file=$T/c/node-$1/data/state/data.mdb
    places=$(grep -abo "$2" "$rot_file" | cut -d: -f1)
    [ -n "$places" ] || die "node $1 has no checkpoint of $2"
    for at in $places; do rot_byte "$rot_file" $((at + 2)); done
}

export KVD_COORDINATOR_ENABLED=false
cluster up --nodes 5 --base-port "$P" >/dev/null || die "the cluster does not start"
{
    kvctl keyspace create carts --mode ap --sloppy --partition hash:1 --replicas 3 --write-quorum all &&
        kvctl keyspace create orders --partition hash:1 --replicas 3 &&
        kvctl keyspace create lone --mode ap --sloppy --partition hash:1 --replicas 1
} >/dev/null || die "keyspaces"
nodes_of() { kvctl keyspace show "$1" -o json | jq '.ranges[0].nodes[]'; }
place() { # KEYSPACE NODE: it gets a replica
    nodes_of "$1" | grep -qx "$2" ||
        kvctl partition move "$(range_of "$1")" "$(nodes_of "$1" | head -n 1)" "$2" --timeout 20s >/dev/null ||
        die "no move of $1"
}
place carts 4
place orders 4
place lone 5
for keyspace in carts orders lone; do
    expect "keys in $keyspace" 51 "$(each $keyspace "set k& value-$keyspace-&." | grep -c '^OK$')"
done
each carts 'set gone& x' >/dev/null
each carts 'del gone&' >/dev/null

expect "a backup holds each live key once" 150 "$(kvctl backup create "$T/b" -o json | jq .keys)"
each carts 'del k&' >/dev/null
kvctl backup restore "$T/b" --keyspace carts >/dev/null || die "restore over tombstones"
expect "tombstones do not win" 50 "$(found carts)"
each carts 'set later& x' >/dev/null
kvctl backup restore "$T/b" --keyspace carts --force >/dev/null || die "restore --force"
expect "later keys are gone" 50 "$(printf 'select carts\ndbsize\n' | redis-cli -p "$P" | tail -n 1)"

place carts 4
kvctl backup create "$T/checkpointed" >/dev/null || die "backup"
rot 4 value-carts-7.
rot "$(kvctl keyspace show orders -o json | jq '.ranges[0].leader')" value-orders-7.
expect "rotten copies fail no backup" 150 "$(kvctl backup create "$T/rotten" --timeout 2s -o json 2>"$T/why" | jq .keys)"
grep -q 'node 4 had: a row is rotten' "$T/why" || die "the AP copy is not named: $(cat "$T/why")"
kvctl backup restore "$T/rotten" --keyspace orders --as copy >/dev/null || die "restore --as"
expect "the row came from another replica" value-orders-7. "$(kvctl get k7 --keyspace copy -o raw)"
kvctl backup restore "$T/rotten" --keyspace carts --force >/dev/null || die "restore"
expect "in the AP keyspace too" value-carts-7. "$(kvctl get k7 --keyspace carts -o raw)"
place carts 4
place copy 4

for quorum in 1 2; do
    kvctl keyspace create "w$quorum" --mode ap --sloppy --partition hash:1 --write-quorum $quorum >/dev/null || die "keyspace"
    place "w$quorum" 5
done
cluster kill 5 >/dev/null
kvctl backup create "$T/w2" --keyspace w2 >/dev/null 2>&1
expect "two of three owners have all writes of W = 2" 0 $?
kvctl backup create "$T/w1" --keyspace w1 >/dev/null 2>&1
expect "but not those of W = 1" 6 $?
kvctl backup verify "$T/w1" 2>&1 | grep -q 'w1 is incomplete' || die "an incomplete backup is not kept and marked"
kvctl backup restore "$T/b" --force 2>"$T/why"
expect "a restore without an owner is refused" "6 50 50" "$? $(found carts) $(found copy)"
kvctl backup create "$T/short" --timeout 1s 2>"$T/why"
expect "and so is a backup" 6 $?
grep -q 'keyspace lone has no owner' "$T/why" || die "the keyspace is not named: $(cat "$T/why")"
[ ! -e "$T/short" ] || die "a failed backup is left"

cluster kill all >/dev/null
mv "$T/c/node-4/data" "$T/four"
mv "$T/c/node-5/data" "$T/five"
cluster wipe all >/dev/null
unset KVD_COORDINATOR_ENABLED
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the new cluster does not start"
kvctl backup rebuild "$T/four" "$T/five" "$T/survivors" >/dev/null 2>"$T/why"
expect "a rebuild that lost slots is no success" 4 $?
grep -q 'slots .* are lost' "$T/why" || die "rebuild: $(cat "$T/why")"
expect "each survivor gives its keys" "50 50 50" "$(found carts) $(found copy) $(found lone)"
for _ in 2 3; do cluster add >/dev/null || die "add"; done
has_three() { [ "$(nodes_of "$1" | wc -l)" = 3 ]; }
for keyspace in carts copy; do until_ok 60 has_three $keyspace || die "$keyspace does not grow back"; done
expect "quorums grow back too" "[3,2,3,null]" \
    "$(kvctl keyspace show carts -o json | jq -c '[.replicas, .read_quorum, .write_quorum, .target_replicas]')"
expect "and no further" 1 "$(nodes_of lone | wc -l)"
expect "with their keys" "50 50" "$(found carts) $(found copy)"
