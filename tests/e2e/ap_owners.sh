#!/bin/sh
# kvctl does not remove a cut-off owner that has acknowledged a write. Then two of three owners die: they are removed
# by force, the coordinator heals a hash and a list keyspace from the survivor, and purging goes on.
# test: soak
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_SETTLE=500ms KVD_AP_REPAIR=1s KVD_AP_HANDOVER=1s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
k() { kvctl --timeout 90s "$@" >/dev/null || die "$*"; }
for _ in 4 5 6; do cluster add --zone far --role storage,gateway >/dev/null || die "add"; done
k keyspace create hashed --mode ap --sloppy --replicas 3 --partition hash:6
k keyspace create listed --mode ap --sloppy --replicas 3 --partition 'list:eu=de|fr,rest=' --default rest
seq 200 | awk '{ printf "de:%03d\tvalue %d\n", $1, $1 }' >"$T/rows.tsv"
for keyspace in hashed listed; do
    k keyspace alter $keyspace --zones far
    k --keyspace $keyspace import "$T/rows.tsv" -q --restart --write-quorum all
done
has_rows() { kvctl --keyspace "$1" export - -q --read-quorum "$2" | sort | cmp - "$T/rows.tsv"; }
says() { # TEXT COMMAND..
    text=$1
    shift
    kvctl "$@" >"$T/said" 2>&1
    grep -q -e "$text" "$T/said"
}

cluster kill 5 6 >/dev/null
until_ok 20 says 'purging of tombstones has been held up.*out of reach' status || die "status: $(cat "$T/said")"
says 'a scan needs 2 owners' --keyspace hashed export - || die "export: $(cat "$T/said")"
kvctl repair hashed 2>/dev/null && die "repair succeeds without two owners"
says '--force' node remove 5 || die "remove: $(cat "$T/said")"
for node in 5 6; do k node drain $node --force; done
for node in 5 6; do until_ok 60 kvctl node remove $node --force || die "$(kvctl node remove $node --force 2>&1)"; done
for keyspace in hashed listed; do
    k keyspace alter $keyspace --zones any
    until_ok 30 has_rows $keyspace all || die "$keyspace has lost rows"
    k repair $keyspace --full
done
k --keyspace listed del de:001
is_purged() { [ "$(for node in 1 2 3 4; do kvctl node show $node; done | jq -s 'map(.ap.purged) | add')" -ge 3 ]; }
until_ok 60 is_purged || die "nothing is purged"
echo "ok: healed from one owner"

owns_some() { [ "$(kvctl node show 4 | jq .ap.owned)" -gt 0 ]; }
owns_some || die "node 4 owns nothing"
k fault partition 4
sleep 1
k --keyspace hashed put lone write --via 4 --read-quorum 1 --write-quorum 1
k node drain 4
until_ok 60 says 'only copy of acknowledged writes' node remove 4 || die "remove: $(cat "$T/said")"
k fault clear
until_ok 60 kvctl node remove 4 || die "$(kvctl node remove 4 2>&1)"
[ "$(kvctl --keyspace hashed get lone --read-quorum all)" = write ] || die "the cut-off owner's write is lost"
