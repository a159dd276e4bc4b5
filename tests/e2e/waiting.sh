#!/bin/sh
# Pub/sub and blocking commands across three nodes; the checks are in waiting.py.
# test: quick
. "$(dirname "$0")/lib.sh"
needs_redis_py
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
for part in pubsub blocking closed failover; do
    BUILD=$B timeout 200 /usr/bin/python3 tests/e2e/waiting.py "$P" "$(sized 24 500)" $part "$T/c" "$B/kvctl" ||
        die $part
    [ $part != blocking ] || has_one_partition || crossed 1 2 3
done
