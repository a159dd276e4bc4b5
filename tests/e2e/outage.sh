#!/bin/sh
# Blocked commands wait while the majority is away, then take each element once and miss none. resp.retryable_errors.
# test: quick
. "$(dirname "$0")/lib.sh"
/usr/bin/python3 -c 'import redis' 2>/dev/null || { echo "skipped: no redis-py here"; exit 0; }
export KVD_RESP_DEADLINE=500ms KVD_RESP_RETRYABLE_ERRORS=true
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 100 /usr/bin/python3 tests/e2e/outage.py "$P" "$(cat "$T/c/node-2/pid")" "$(cat "$T/c/node-3/pid")" ||
    die "outage.py"
