#!/bin/sh
# Keyspaces whose replicas nobody chose grow with the cluster, and a restore brings back the settings of `default`.
# test: soak
. "$(dirname "$0")/lib.sh"
k() { kvctl "$@" --timeout 60s >/dev/null 2>"$T/said" || die "$*: $(cat "$T/said")"; }
show() { kvctl keyspace show "$1" -o json | jq -c "$2"; }
has() { [ "$(show "$1" '[.ranges[].nodes | length] | unique')" = "[$2]" ]; }
begin() { # NODES
    [ ! -d "$T/c" ] || cluster down >/dev/null || die "down"
    rm -rf "$T/c"
    cluster up --nodes "$1" --base-port "$P" >/dev/null || die "up"
}
grow() {
    for _ in 2 3; do cluster add --zone eu >/dev/null || die "add"; done
    until_ok 60 has default 3 || die "default does not grow: $(show default .)"
}

begin 1
k put key value
k keyspace alter default --idempotency-retention 1h
retention=$(show default .idempotency_retention_ms)
expect "the retention" 3600000 "$retention"
expect "a write to database 1" OK "$(redis-cli -p "$P" -n 1 set key value)"
k keyspace create orders --partition hash:1
k keyspace create lone --partition hash:1 --replicas 1
k keyspace create carts --partition hash:1 --mode ap
k keyspace alter carts --write-quorum all
k put key value --keyspace carts
until_ok 20 kvctl doctor || die "one node is no fault: $(kvctl doctor)"
grow
until_ok 60 has db1 3 || die "db1 does not grow: $(show db1 .)"
until_ok 60 has orders 3 && until_ok 60 has carts 3 || die "they do not grow: $(kvctl keyspace list)"
expect "quorums grow too" '[2,3] value' "$(show carts '[.read_quorum, .write_quorum]') $(kvctl get key --keyspace carts)"
has lone 1 || die "a chosen number stays: $(show lone .)"
k backup create "$T/three" --keyspace default
k keyspace alter default --replicas 2
k backup create "$T/fewer" --keyspace default
k keyspace alter default --zones eu
k backup create "$T/zoned" --keyspace default

begin 1
k backup restore "$T/fewer"
expect "it still grows to the usual number" 3 "$(show default .target_replicas)"
begin 1
k backup restore "$T/three"
grep -q 'default: 1 of its 3 replicas.*gains' "$T/said" || die "on too few nodes: $(cat "$T/said")"

export KVD_COORDINATOR_ENABLED=false
begin 1
k keyspace create early --partition hash:1
for _ in 2 3; do cluster add >/dev/null || die "add"; done
k keyspace create late --partition hash:1
has late 3 || die "partition 0 has not grown, so a new keyspace is $(show late .)"
is_named() { kvctl doctor | grep -q 'too few replicas.*early'; }
until_ok 20 is_named || die "doctor misses a keyspace that has not grown: $(kvctl doctor)"
begin 3
for _ in 4 5; do cluster add --zone eu >/dev/null || die "add"; done
for attempt in first second; do
    kvctl backup restore "$T/zoned" --timeout 3s >/dev/null 2>&1
    expect "the $attempt restore while replicas cannot move: exit" 7 $?
done
expect "no key is outside its zones" 0 "$(redis-cli -p "$P" dbsize)"
unset KVD_COORDINATOR_ENABLED

begin 1
grow
kvctl backup restore "$T/zoned" >/dev/null || die "a restore with the default timeout"
expect "restored settings" "[2,[\"eu\"],$retention,[2,3]]" \
    "$(show default '[.replicas, .zones, .idempotency_retention_ms, ([.ranges[].nodes[]] | unique)]')"
expect "its key" value "$(kvctl get key -o raw)"
k backup restore "$T/fewer" --force
expect "once altered, it keeps its settings" '["eu"]' "$(show default .zones)"

begin 3
k backup restore "$T/fewer"
grep -q 'keeps its replicas' "$T/said" || die "the restore says: $(cat "$T/said")"
expect "no replica is given up" "[3,$retention]" "$(show default '[.replicas, .idempotency_retention_ms]')"
