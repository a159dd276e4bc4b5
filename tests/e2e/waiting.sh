#!/bin/sh
# Pub/sub and blocking commands across three nodes; the checks are in waiting.py.
# test: quick
. "$(dirname "$0")/lib.sh"
needs_redis_py
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
check() { # PART..
    BUILD=$B timeout 280 /usr/bin/python3 tests/e2e/waiting.py "$P" "$(sized 24 500)" "$T/c" "$B/kvctl" "$@" ||
        die "waiting.py $*"
}
check pubsub blocking
has_one_partition || crossed 1 2 3
check closed failover
