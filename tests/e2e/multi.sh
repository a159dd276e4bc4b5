#!/bin/sh
# MULTI, WATCH and commands across partitions, through redis-py and ioredis with their default settings.
# test: quick tsan=quick
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_npm.sh
start_with_partitions 8
needs_redis_py
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
kvctl keyspace create other --partition hash:2 >/dev/null || die "keyspace create"
timeout 200 /usr/bin/python3 tests/e2e/multi.py "$P" "$(sized 3 50)" || die "redis-py"
crossed 1 2 3

has_npm_modules || exit 0
NODE_PATH=$node_modules timeout 60 node tests/e2e/multi.js "$P" || die "ioredis"
echo "ok: ioredis"
