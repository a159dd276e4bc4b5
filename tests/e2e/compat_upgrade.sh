#!/bin/sh
# A cluster of a release is upgraded node by node under load, rolled back, upgraded again and finalized. New
# features are refused until then, and the release is refused afterwards.
# test: compat
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib_release.sh"
redis() { redis-cli -h 127.0.0.1 -p "$P" "$@"; }
refused() { # COMMAND..
    "$@" 2>&1 | grep -q 'kvctl upgrade finalize' || die "not refused with the advice to finalize: $*"
}
transfer() { printf 'incr alice -1\nincr bob 1\n' | kvctl txn; }
new_features_are_refused() {
    [ "$level" -lt 3 ] || return 0
    refused kvctl clock reset
    [ "$level" = 1 ] || return 0
    refused transfer
    refused redis HSET hash field value
    refused kvctl keyspace create carts --mode ap
    refused kvctl fault delay 1ms
}

old_cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
level=$(kvctl upgrade status -o json | jq .level)
"$old/counts" "127.0.0.1:$N,127.0.0.2:$N,127.0.0.3:$N" "$T/c/client.key" 2 >"$T/counts" 2>"$T/counts.log" &
counter=$!
started="$started $counter"

replace cluster 1
until_ok 20 doctor_finds kvctl mixed_versions systemctl || die "doctor says: $(kvctl doctor)"
expect "doctor names the nodes that cannot check themselves" "$((level < 3 ? 2 : 0))" \
    "$(kvctl doctor | grep -c 'its release has no checks')"
kvctl upgrade finalize 2>"$T/err" && die "a cluster with old nodes is finalized"
grep -q 'node [23]' "$T/err" || die "the old node is not named: $(cat "$T/err")"
[ "$level" != 1 ] || refused redis HSET hash field value
replace cluster 2
replace cluster 3
new_features_are_refused
kvctl upgrade status | grep -q 'rollback is still possible' || die "status: $(kvctl upgrade status)"
echo "ok: upgraded, and new features wait for finalize"

for node in 1 2 3; do replace old_cluster $node; done
echo "ok: rolled back"
for node in 1 2 3; do replace cluster $node; done

stop 3
kvctl upgrade finalize 2>/dev/null && die "finalized although node 3 is down"
cluster start 3 >/dev/null || die "start"
until_ok 20 kvctl upgrade finalize || die "finalize: $(kvctl upgrade finalize 2>&1)"
expect "the level" 4 "$(kvctl upgrade status -o json | jq .level)"
expect "a transaction" '-1 1' "$(transfer | xargs)"
expect "a hash" 1 "$(redis HSET hash field value)"
kvctl keyspace create carts --mode ap >/dev/null && kvctl --keyspace carts put a b >/dev/null || die "an AP keyspace"

stop 3
timeout 20 "$old/kvd" --config "$T/c/node-3/kvd.yaml" 2>"$T/old.log"
expect "the release does not start on a finalized directory" 1 $?
cluster start 3 >/dev/null || die "the release has harmed the directory"

kill -TERM $counter
wait $counter || die "a client of the release failed meanwhile"
expect "each increment took effect once" "$(cat "$T/counts")" \
    "$("$old/kvctl" --cluster "$T/c/cluster.json" scan --prefix count -o json | jq -s 'map(.value | tonumber) | add')"
expect "replicas rebuilt from peers, which would hide unreadable data" '' \
    "$(grep -h 'replica-not-intact\|replica-rolled-back' "$T"/c/node-*/log)"
cluster down >/dev/null || die "down"
