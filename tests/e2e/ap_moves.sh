#!/bin/sh
# AP partitions split, merge, move and drain under traffic, and a strict R + W > N counter never misses an increment.
# Then a wiped owner is refilled, tombstones are purged, and a dropped keyspace leaves no row.
# test: soak tsan=quick
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_SETTLE=500ms KVD_AP_REPAIR=1s
cluster up --nodes 5 --base-port "$P" >/dev/null || die "up"
k() { kvctl --timeout 60s "$@" >/dev/null || die "$*"; }
total() { for node in 1 2 3 4; do kvctl node show $node; done | jq -s "map(.ap.$1) | add"; }
owners() { # the id of the first partition, then its nodes
    kvctl keyspace show rows -o json | jq -r '[.. | objects | select(has("nodes"))][0] | .id, .nodes[]' | paste -sd ' '
}
same_rows() { # WHEN: a single replica answers each page
    kvctl --timeout 20s --keyspace rows export - --read-quorum 1 -q | cmp - "$T/rows.tsv" || die "rows differ $1"
    echo "ok: all rows $1"
}
k keyspace create rows --mode ap --sloppy --replicas 3 --partition range
k keyspace create hits --mode ap --replicas 3 --partition hash:2 --conflict counter --strict
seq "$(sized 8000 20000)" | awk '{ printf "row%05d\tvalue %d\n", $1, $1 }' >"$T/rows.tsv"
k --keyspace rows import "$T/rows.tsv" -q --write-quorum all

count() { # NODE: each reply must be the next number, whichever owners answered
    n=0
    while [ ! -e "$T/enough" ]; do
        n=$((n + 1))
        got=$(printf 'SELECT hits\nINCR n%s\n' "$1" | redis-cli -h "127.0.0.$1" -p "$P" | sed -n 2p)
        [ "$got" = $n ] || { echo "$n: $got" >"$T/odd.$1" && break; }
    done
    echo $n >"$T/counted.$1"
}
counting="1 4"
for node in $counting; do
    count "$node" &
    started="$started $!"
done

# The load may have begun a split of its own.
until_ok 60 kvctl keyspace split rows --at row07000 --timeout 60s || die "split of rows"
until_ok 60 kvctl keyspace split hits --at n1 --timeout 60s || die "split of hits"
same_rows "after a split"
merge_back() { # the coordinator may have moved either half, and they must be on the same nodes
    # shellcheck disable=SC2046 # the right half, a node that only it is on, and one that only the left half is on
    set -- $(kvctl keyspace show rows -o json | jq '.ranges | (map(.from) | index("row07000")) as $at |
        .[$at - 1].nodes as $left | .[$at] | .id, (.nodes - $left)[:1][], ($left - .nodes)[:1][]')
    [ $# -ne 3 ] || kvctl partition move "$@" --timeout 60s
    kvctl keyspace merge rows --at row07000 --timeout 60s
}
until_ok 60 merge_back || die "merge"
same_rows "after a merge"
move_one() {
    # shellcheck disable=SC2046 # words
    set -- $(owners)
    kvctl --timeout 60s partition move "$1" "$2" "$(seq 5 | grep -v "[$2$3$4]" | head -n 1)"
}
for _ in 1 2 3; do until_ok 60 move_one || die "move: $(move_one 2>&1)"; done
same_rows "after three moves"
k node drain 5
until_ok 90 kvctl node remove 5 || die "remove: $(kvctl node remove 5 2>&1)"
same_rows "after a drain"
k keyspace alter rows --replicas 1 --read-quorum 1 --write-quorum 1
same_rows "with one replica"
k keyspace alter rows --replicas 3 --read-quorum 2 --write-quorum 2
same_rows "with three again"
: >"$T/enough"
until_ok 10 clients_ended || die "a client does not come to its end"
cat "$T"/odd.* 2>/dev/null && die "a counter skipped or repeated a number"
echo "ok: $(cat "$T"/counted.* | paste -sd +) increments"

wiped=$(owners | cut -d ' ' -f 2)
cluster wipe "$wiped"
cluster start "$wiped" >/dev/null || die "start"
is_refilled() { # an owner that is not filled yet passes reads on to another
    kvctl node show "$wiped" | jq -e '.ap.repaired > 0 and .ap.pending == 0' &&
        kvctl --keyspace rows export - --read-quorum 1 --via "$wiped" -q | cmp - "$T/rows.tsv"
}
until_ok 60 is_refilled || die "a wiped owner stays empty"

before=$(total purged)
{ echo 'SELECT rows' && head -n 500 "$T/rows.tsv" | awk '{ print (NR % 2 ? "DEL " $1 : "PEXPIRE " $1 " 10") }'; } |
    redis-cli -p "$P" --pipe >/dev/null || die "DEL"
is_purged() { [ "$(total purged)" -ge $((before + 3 * 500)) ]; }
until_ok 60 is_purged || die "purged $(total purged) tombstones, $before of them before"
sed -i 1,500d "$T/rows.tsv"
k repair rows
same_rows "after the purge"

k keyspace drop rows --yes rows --force
k keyspace drop hits --yes hits --force
is_empty() { kvctl node show 1 | jq -e 'has("ap") | not'; }
until_ok 30 is_empty || die "AP partitions outlive their keyspaces"
