#!/bin/sh
# A client that waits for a key without a majority does not hold up those that wait for its other keys.
# test: soak
. "$(dirname "$0")/lib.sh"
start_with_partitions 8
needs_redis_py
export KVD_RESP_DEADLINE=1s
cluster up --nodes 5 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 100 /usr/bin/python3 tests/e2e/outage_partial.py "$P" "$(cat "$T/c/node-2/pid")" "$(cat "$T/c/node-3/pid")" ||
    die "outage_partial.py"
