#!/bin/sh
# A thousand event streams, blocked pops, and what a feed costs writers. Prints the figures of docs/dev/benchmarks.md.
# test: soak timed alone
. "$(dirname "$0")/lib.sh"
needs_redis_py
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
kvctl keyspace alter default --feed 1h >/dev/null || die "alter"
timeout 200 /usr/bin/python3 tests/e2e/feed_load.py "$P" 1000 200 >"$T/figures" || die "feed_load.py"
cat "$T/figures"
untimed || jq -e '.event_p99_ms < 50 and .gateway_mb < 100 and .wakeup_p50_ms < 10' "$T/figures" >/dev/null ||
    die "a figure is over its bound"

kvctl keyspace create plain --partition hash:8 >/dev/null || die "create"
for keyspace in plain default plain default; do
    "$B/kvbench" --addr 127.0.0.1:"$P" --keyspace $keyspace --clients 50 --depth 16 --seconds 4 --json >"$T/rate" ||
        die "kvbench"
    echo "$keyspace: $(jq '.kinds.write.rate | round' "$T/rate") writes a second"
done
