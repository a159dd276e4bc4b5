#!/bin/sh
# Lua scripts through redis-py: replies compared with redis-server, atomicity, limits and the sandbox.
# test: quick tsan=quick memory
. "$(dirname "$0")/lib.sh"
needs_redis_py
redis-server --port $((P + 9)) --bind 127.0.0.1 --save '' --dir "$T" >"$T/redis.log" &
started="$started $!"
start_valkey 127.0.0.4 $((P + 9))
export KVD_LIMIT_SCRIPT_TIME=2s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
cluster kill 3 >/dev/null || die "kill 3"
KVD_LIMIT_SCRIPT_TIME=200ms
cluster start 3 >/dev/null || die "start 3"
until_ok 10 redis-cli -p $((P + 9)) ping || die "redis-server does not start"
rss() { awk '/^RssAnon/ { print int($2 / 1024) }' "/proc/$(cat "$T/c/node-1/pid")/status"; } # MB
before=$(rss)
redis-cli -p "$P" eval "cjson.decode('[' .. ('[[[[[[[[1]]]]]]]],'):rep(230000) .. '1]')" 0 | grep -q 'applied: no' ||
    die "cjson.decode passes the limit of memory"
[ "$(rss)" -le $((before + ${RSS_SLACK_MB:-32})) ] || die "RssAnon grew from $before to $(rss) MB"
timeout 200 /usr/bin/python3 tests/e2e/scripts.py "$P" $((P + 9)) "$(sized 5 100)" || die "redis-py"
printf 'EVAL "return redis.call(\\"incr\\", KEYS[1] .. 1)" 1 file\n' >"$T/txn"
for _ in 1 2; do
    expect "a script under an idempotency key" 1 "$(kvctl --timeout 30s txn "$T/txn" --idempotency-key once)"
done
is_unlocked() { [ "$(kvctl txn list | wc -l)" = 1 ]; }
until_ok 10 is_unlocked || die "a lock is left"
has_one_partition || crossed 1 2 3
