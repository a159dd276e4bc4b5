#!/bin/sh
# Blocked commands wait while the majority is away, then take each element once and miss none.
# The first node alone holds partition 0, so it does not send its clients away.
# test: quick
. "$(dirname "$0")/lib.sh"
needs_redis_py
export KVD_RESP_DEADLINE=500ms KVD_CLUSTER_REPLICAS=1 KVD_COORDINATOR_ENABLED=false
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
kvctl keyspace create queues --replicas 3 --partition hash:8 --database 1 >/dev/null || die "keyspace create"
timeout 100 /usr/bin/python3 tests/e2e/outage.py "$P" "$(cat "$T/c/node-2/pid")" "$(cat "$T/c/node-3/pid")" ||
    die "outage.py"
