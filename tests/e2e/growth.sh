#!/bin/sh
# With default settings a cluster starts with one partition, and keeps it under a load that its leader can bear or
# that no split would speed up. Scripts that saturate the leader's thread get it split within a minute, and a second
# node then serves a part of them. No client sees an error. It needs an idle core.
# test: soak timed alone no-sanitizer
. "$(dirname "$0")/lib.sh"
start_with_partitions 1
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
A=127.0.0.1:$P,127.0.0.2:$P,127.0.0.3:$P
leaders() { kvctl keyspace show default -o json | jq -c '[.ranges[].leader]'; }
is_spread() { [ "$(leaders | jq 'unique | length')" -gt 1 ]; }

"$B/kvbench" --addr "$A" --clients 50 --mix write=100 --rate 5000 --seconds 20 >"$T/light.log" 2>&1 || die "light load"
expect "partitions under 5,000 writes a second" 1 "$(leaders | jq length)"

script="local n = 0 for i = 1, 50000 do n = n + i end return redis.call('incr', KEYS[1])"
"$B/kvbench" --addr "$A" --clients 50 --prefix n: --seconds 90 --json -- eval "$script" 1 @key >"$T/heavy.log" 2>&1 &
load=$!
started="$started $load"
until_ok 60 is_spread || die "the leader does not shed load: $(leaders)"
kill -TERM "$load"
wait "$load" || die "scripts failed"
echo "ok: the leaders are $(leaders)"
