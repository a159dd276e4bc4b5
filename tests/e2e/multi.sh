#!/bin/sh
# MULTI, WATCH and commands across partitions, through redis-py and ioredis with their default settings.
# test: quick tsan=quick
. "$(dirname "$0")/lib.sh"
start_with_partitions 8
/usr/bin/python3 -c 'import redis' 2>/dev/null || { echo "skipped: no redis-py here"; exit 0; }
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
kvctl keyspace create other --partition hash:2 >/dev/null || die "keyspace create"
timeout 200 /usr/bin/python3 tests/e2e/multi.py "$P" "$(sized 3 50)" || die "redis-py"
crossed 1 2 3

mkdir "$T/npm" && cp tests/e2e/package.json tests/e2e/package-lock.json "$T/npm"
if ! (cd "$T/npm" && timeout 60 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >/dev/null 2>&1); then
    echo "skipped: ioredis, npm cannot install it"
    exit 0
fi
NODE_PATH=$T/npm/node_modules timeout 60 node tests/e2e/multi.js "$P" || die "ioredis"
echo "ok: ioredis"
