#!/bin/sh
# Receipts in CP keyspaces name the nodes that really took part.
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_ENABLED=false # it would move the leaders that are compared
cluster up --base-port "$P" >/dev/null || die "up"
receipt() { # JQ_FILTER COMMAND..
    filter=$1
    shift
    kvctl --timeout 20s --receipt -o json "$@" | jq -c ".receipt | $filter"
}

expect "none unless asked for" false "$(kvctl put k v -o json | jq 'has("receipt")')"
expect "stdout stays the value" v "$(kvctl --receipt get k 2>"$T/err")"
grep -q '^receipt: cp, .*asked linearizable, achieved linearizable, node [123], version' "$T/err" || die "$(cat "$T/err")"
expect "a follower read" '["lease","lease",[2]]' "$(receipt '[.level_asked, .level, .nodes]' get k --level lease --via 2)"
expect "a page of a scan" 1 "$(kvctl --receipt scan 2>&1 | grep -c '^receipt: cp')"
kvctl get k --via 9
expect "--via an unknown node" 2 $?

kvctl keyspace create other --partition hash:1 >/dev/null || die "create"
expect "at the prompt, --keyspace holds for one line" v "$(printf 'put k w --keyspace other\nget k\n' | kvctl | tail -n 1)"

cluster kill 2
for node in 1 3; do # one of them forwards
    expect "a write through node $node" '["cp",3,2,2,[1,3],0]' \
        "$(receipt '[.mode, .replicas, .asked, .achieved, (.nodes | sort), .hints]' put k v --via $node)"
done
