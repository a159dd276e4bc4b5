#!/bin/sh
# A load waits for the partition of an AP key whose siblings do not fit one row: each owner must get a part.
. "$(dirname "$0")/lib.sh"
load() { kvctl import "$T/files.tsv" --keyspace files --restart --timeout "$1" >"$T/out" 2>&1; } # TIMEOUT
for sibling in 1 2 3 4; do
    printf 'report\t%s\n' "$(head -c 4194304 /dev/zero | tr '\0' "$sibling")"
done >"$T/files.tsv"
cluster up --nodes 3 --base-port "$P" --role coordinator,gateway --role storage --role storage >/dev/null ||
    die "up"

# The keyspace is in the catalog, but its owners have yet to begin the partition.
cluster kill 2 3 >/dev/null
exists() { # `create` itself fails, as it waits for a leader
    kvctl keyspace create files --mode ap --conflict siblings --partition hash:1 --replicas 2 --timeout 1s 2>"$T/out"
    has_partitions files 0 1
}
until_ok 30 exists || die "the map has the partition, or lacks the keyspace: $(cat "$T/out")"
load 2s
expect "a load without owners fails" 6 $?
grep -q 'key report: the partition has no leader now' "$T/out" || die "the load: $(cut -c 1-400 "$T/out")"

"$B/kvctl" --cluster "$T/c/cluster.json" import "$T/files.tsv" --keyspace files --restart \
    --timeout 60s >"$T/out" 2>&1 &
loader=$!
started="$started $loader"
# If the first owner got its part now, the second could copy it, and then have no room for its own.
cluster start 2 --timeout 2 >/dev/null 2>&1
# A repair pass between the two parts would do the same, so the load stands still during the first one.
kill -STOP "$loader"
cluster start 3 >/dev/null && until_ok 30 kvctl repair files
began=$?
kill -CONT "$loader"
expect "the owners start" 0 $began
wait "$loader" || die "the load does not wait for the owners: $(cut -c 1-400 "$T/out")"
expect "all siblings are stored" "$(cut -f 2 "$T/files.tsv" | cksum)" \
    "$(kvctl export - -q --format tsv --keyspace files --read-quorum all | cut -f 2 | LC_ALL=C sort | cksum)"
