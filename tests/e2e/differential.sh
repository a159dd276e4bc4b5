#!/bin/sh
# The same commands to redis-server and to kvd, byte for byte: differential.c over commands.txt and
# generated ones (tests/sim/commands/grammar.h), with the exceptions of exceptions.txt. GENERATED scales their
# number. TEST_SEED=n repeats a run.
# test: quick long seconds=900 tsan=quick
. "$(dirname "$0")/lib.sh"
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
redis-server --version | grep -qF ' v=7.0.' || { echo "skipped: the reference is Redis 7.0"; exit 0; }
redis_port=$P kvd_port=$N seed=${TEST_SEED:-1}
mkdir "$T/redis"
# Both limit values to 1 MiB, so that the commands reach that limit. Redis saves nothing but its log, as kvd does.
export KVD_LIMIT_VALUE=1MiB
(cd "$T/redis" && exec redis-server --bind 127.0.0.1 --port "$redis_port" --save "" --appendonly yes \
    --proto-max-bulk-len 1mb >"$T/redis.log" 2>&1) &
started="$started $!"
"$B/kvd" --node-data "$T/d" --resp-port "$kvd_port" --native-port $((kvd_port + 1)) 2>"$T/kvd.log" &
started="$started $!"
until_ok 10 redis-cli -p "$redis_port" ping || die "redis-server does not answer"
until_ok 10 sh -c "redis-cli -p $kvd_port set ready yes | grep -q OK" || die "kvd does not serve within 10 s"
"$B/differential" "127.0.0.1:$redis_port" "127.0.0.1:$kvd_port" tests/e2e/commands.txt \
    tests/e2e/exceptions.txt "${GENERATED:-$(sized 5000 25000)}" "$seed"
