#!/bin/sh
# Large HyperLogLogs and sets of places, against redis-server.
# test: tsan=quick
. "$(dirname "$0")/lib.sh"
/usr/bin/python3 -c 'import redis' 2>/dev/null || { echo "skipped: no redis-py here"; exit 0; }
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
redis-server --version | grep -qF ' v=7.0.' || { echo "skipped: the reference is Redis 7.0"; exit 0; }
redis-server --bind 127.0.0.1 --port "$P" --save '' --dir "$T" >"$T/redis.log" 2>&1 &
started="$started $!"
"$B/kvd" --node-data "$T/d" --resp-port "$N" --native-port $((N + 1)) 2>"$T/kvd.log" &
started="$started $!"
until_ok 10 redis-cli -p "$P" ping || die "redis-server does not answer"
until_ok 10 sh -c "redis-cli -p $N set ready yes | grep -q OK" || die "kvd does not serve within 10 s"
timeout 300 /usr/bin/python3 tests/e2e/hll_geo.py "$N" "$P" "$(sized 1 10 4)" "${TEST_SEED:-1}" || die "hll_geo.py"
