#!/bin/sh
# /metrics, /livez, /readyz, the alert rules, INFO, SLOWLOG and MEMORY USAGE, with promtool and the Redis exporter.
# test: soak tsan=quick
. "$(dirname "$0")/lib.sh"
for program in promtool prometheus-redis-exporter; do
    command -v $program >/dev/null || { echo "skipped: $program is not installed"; exit 0; }
done
export P T B PYTHONDONTWRITEBYTECODE=1
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 300 /usr/bin/python3 tests/e2e/monitoring.py || die "monitoring"
