#!/bin/sh
# How long an application stands still when its server fails, and how many acknowledged writes are lost: kvd beside
# Valkey with two replicas and three Sentinels. failover/bench.py has the method.
# usage: tests/apps/bench_failover.sh [ROUNDS]
. "$(dirname "$0")/../e2e/lib_namespace.sh"
. "$(dirname "$0")/../e2e/lib.sh"
has_valkey || exit 1
[ -d "${NODE_PATH:-}/ioredis" ] || die "no ioredis in NODE_PATH; next: make bench-failover"
BUILD=$B /usr/bin/python3 -B tests/apps/failover/bench.py "$T" "$P" "$valkey" "${1:-5}" || die "bench.py"
