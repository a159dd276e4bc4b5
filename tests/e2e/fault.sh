#!/bin/sh
# Injected partitions and delays, on three nodes.
. "$(dirname "$0")/lib.sh"
export KVD_RESP_DEADLINE=400ms KVD_COORDINATOR_ENABLED=false
cluster up --base-port "$P" >/dev/null || die "up"
redis() { # NODE COMMAND..
    host=127.0.0.$1
    shift
    redis-cli -h "$host" -p "$P" "$@"
}
writes() { [ "$(redis "$1" SET k "$2")" = OK ]; }
reads() { [ "$(redis "$1" GET k)" = "$2" ]; }
faults() { kvctl fault list -o json | jq -c '[.faults[] | [.kind, .groups, .delay_ms]]'; }
logged() { grep -q "$2" "$T/c/node-$1/log"; }
refused() { # CODE MESSAGE ARGUMENTS..
    code=$1 message=$2
    shift 2
    kvctl fault "$@" 2>"$T/err"
    expect "fault $*" "$code" $?
    grep -q "$message" "$T/err" || die "fault $*: $(cat "$T/err")"
}

refused 2 'no node 9' partition 1 9
refused 2 'named twice' partition 1,2 2,3
refused 2 'one group' partition 1,2,3
refused 2 'joined by commas' partition 1, 2
refused 2 'at most 24h' partition 1 --ttl 2d
refused 2 'not a duration' delay 3 50ms
refused 2 'to 10s' delay 1m
expect "a refused fault changes nothing" '[]' "$(faults)"

cluster partition 1 || die "partition"
expect "the nodes not named form a group" '[["partition",[[1],[2,3]],0]]' "$(faults)"
until_ok 20 writes 2 majority || die "the majority does not serve"
expect "clients still reach the minority" hello "$(redis 1 ECHO hello)"
reads 1 majority && die "a write crossed the partition"

cluster kill 1
: >"$T/c/node-1/log"
cluster start 1 || die "start behind a partition"
reads 1 majority && die "a restart ended the partition"
until_ok 20 logged 1 fault-set || die "the restarted node does not learn of the partition"
cluster heal || die "heal"
until_ok 20 reads 1 majority || die "no service after healing"

cluster partition 1 2 3 --ttl 300ms || die "partition with a TTL"
until_ok 20 logged 3 fault-expired || die "the partition does not expire"
until_ok 20 writes 3 expired || die "no service after the partition expired"

kvctl fault delay 20ms || die "delay"
expect "a delay of all links" '[["delay",[],20]]' "$(faults)"
until_ok 20 writes 1 delayed || die "no service under a short delay"
kvctl fault delay 10s 1 || die "a long delay"
until_ok 20 writes 2 ahead || die "the delay of node 1 stops the others"
reads 1 ahead && die "a write overtook the delay"
kvctl fault clear || die "clear"
until_ok 20 reads 1 ahead || die "no service after the delay"

cluster kill 2
(export KVD_FAULT_ENABLED=false && cluster start 2) || die "start without faults"
refused 5 'off on node 2' partition 1
expect "nothing is left" '[]' "$(faults)"
