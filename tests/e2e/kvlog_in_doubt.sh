#!/bin/sh
# A salvage that has a transaction's first vote, but not the partition of the second, names the transaction and leaves
# it out.
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_ENABLED=false
cluster up --nodes 2 --base-port "$P" >/dev/null || die "up"
kvctl keyspace create bank --partition range:m --replicas 1 >/dev/null || die "create"
bank() { kvctl --keyspace bank --timeout 30s "$@"; }
node_of() { bank explain get "$1" -o json | jq ".asked[0].leader"; }
bank put a 0 >/dev/null && bank put z 0 >/dev/null || die "put"
first=$(node_of a)
[ "$first" != "$(node_of z)" ] || die "one node holds both partitions"

# The delay keeps each vote open for a round trip. Transaction N sets both keys to N.
kvctl fault delay 100ms --ttl 5m >/dev/null || die "delay"
for number in $(seq 500); do
    echo "$number" >>"$T/begun"
    printf 'put a %s\nput z %s\n' "$number" "$number" | bank txn --via "$first" >/dev/null 2>&1
done &
started="$started $!"

salvage_names_one() {
    rm -rf "$T/copy"
    cluster pause "$first" >/dev/null && cp -a "$T/c/node-$first/data" "$T/copy" || return
    "$B/kvlog" salvage "$T/copy" bank >"$T/rows" 2>"$T/why"
    grep -q 'transaction [0-9a-f]\{16\} is left out: it may have committed' "$T/why" && return
    cluster resume "$first" >/dev/null
    return 1
}
until_ok 120 salvage_names_one || die "no salvage names a transaction in doubt: $(cat "$T/why")"
[ "$(jq -r .value "$T/rows")" -lt "$(tail -n 1 "$T/begun")" ] || die "the open transaction is exported: $(cat "$T/rows")"
