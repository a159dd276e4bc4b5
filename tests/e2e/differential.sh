#!/bin/sh
# The same commands to Valkey and to kvd, byte for byte: differential.c over commands.txt and
# generated ones (tests/sim/commands/grammar.h), with the exceptions of exceptions.txt. GENERATED scales their
# number. TEST_SEED=n repeats a run.
# test: quick long seconds=900 tsan=quick
. "$(dirname "$0")/lib.sh"
redis_port=$P kvd_port=$N seed=${TEST_SEED:-1}
# Both limit values to 1 MiB, so that the commands reach that limit. Valkey saves nothing but its log, as kvd does.
export KVD_LIMIT_VALUE=1MiB
start_valkey 127.0.0.1 "$redis_port" --appendonly yes --proto-max-bulk-len 1mb
"$B/kvd" --node-data "$T/d" --resp-port "$kvd_port" --native-port $((kvd_port + 1)) 2>"$T/kvd.log" &
started="$started $!"
until_ok 10 sh -c "redis-cli -p $kvd_port set ready yes | grep -q OK" || die "kvd does not serve within 10 s"
"$B/differential" "127.0.0.1:$redis_port" "127.0.0.1:$kvd_port" tests/e2e/commands.txt \
    tests/e2e/exceptions.txt "${GENERATED:-$(sized 2500 25000)}" "$seed"
