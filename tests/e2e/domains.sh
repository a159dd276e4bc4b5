#!/bin/sh
# What a node says of itself counts whether it was there from the beginning or joined, and again when it is started with something else: its
# failure domain, and how much it is to hold.
# test: quick long
. "$(dirname "$0")/lib.sh"
start_with_partitions 8 # the balancer needs replicas to spread
export KVD_COORDINATOR_MOVES=16 # where replicas go is what is tried here, not how few of them at once
nodes() { kvctl node list -o json | jq -sc "$@"; }
has() { [ "$(nodes "$1")" = "$2" ]; }
started() { # NODE ZONE: it is another process from then on
    cluster kill "$1" >/dev/null && KVD_NODE_ZONE=$2 cluster start "$1" >/dev/null || die "start $1 in $2"
}
"$B/kvd" --check-config --node-data "$T/x" --zone 'rack 1' 2>"$T/err"
expect "what is no name of a zone: exit" 2 $?
grep -q 'node.zone: .*is not a letter and then' "$T/err" || die "not told why: $(cat "$T/err")"
KVD_NODE_CAPACITY=0 "$B/kvd" --check-config --node-data "$T/x" 2>"$T/err"
expect "what is no capacity: exit" 2 $?
grep -q 'node.capacity: 0 is out of range, allowed is 1 to 10000' "$T/err" || die "not told why: $(cat "$T/err")"

export KVD_COORDINATOR_SETTLE=500ms
KVD_NODE_ZONE=east cluster up --base-port "$P" >/dev/null || die "up"
until_ok 20 has 'map(.zone)' '["east","east","east"]' || die "zones at first: $(nodes 'map(.zone)')"
started 2 west
until_ok 20 has 'map(.zone)' '["east","west","east"]' || die "zones after a move: $(nodes 'map(.zone)')"
cluster kill 1 >/dev/null && cluster start 1 >/dev/null || die "start 1"
expect "who says nothing stays where it was" '["east","west","east"]' "$(nodes 'map(.zone)')"
kvctl keyspace create near --partition hash:2 --replicas 1 >/dev/null || die "create"
kvctl keyspace alter near --zones west --timeout 60s >/dev/null 2>"$T/alter" || die "zones of the first nodes: $(cat "$T/alter")"
expect "where its replicas are" '[2]' "$(kvctl keyspace show near -o json | jq -c '[.ranges[].nodes[]] | unique')"

# Replicas go by capacity, to one that joins too: of 3 of each of 9 partitions and 24 alone, 51, a node twice as large has two fifths,
# 20, or two less: so few are no reason to go on.
for zone in 1 2 3; do started $zone z$zone; done # each in one of its own: what follows is not about zones
kvctl keyspace create alone --partition hash:22 --replicas 1 >/dev/null || die "create"
# The job ends only once a coordinator has led for 5 s, and all nodes have just restarted.
kvctl keyspace alter near --zones any --no-wait >/dev/null || die "alter"
KVD_NODE_CAPACITY=200 cluster add >/dev/null || die "add a node twice as large"
expect "capacities" '[100,100,100,200]' "$(nodes 'map(.capacity)')"
spread() { nodes '.[3].replicas >= 18 and .[3].replicas <= 22 and ([.[:3][].replicas] | max <= 12)' | grep -q true; }
until_ok 60 spread || die "replicas by node: $(nodes 'map(.replicas)')"
echo "ok: replicas by node: $(nodes 'map(.replicas)')"
cluster kill 4 >/dev/null && KVD_NODE_CAPACITY=50 cluster start 4 >/dev/null || die "start 4 at half the size"
shrunk() { nodes '.[3] | .capacity == 50 and .replicas <= 9' | grep -q true; }
until_ok 60 shrunk || die "replicas by node: $(nodes 'map([.capacity, .replicas])')"
echo "ok: at half the size of the others: $(nodes 'map(.replicas)')"
cluster kill 4 >/dev/null && cluster start 4 >/dev/null || die "start 4"
expect "who says no capacity keeps what it had" '[100,100,100,50]' "$(nodes 'map(.capacity)')"
