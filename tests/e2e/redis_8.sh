#!/bin/sh
# The commands and options that kvd has from Redis 8, against Redis 8.8: replies, notifications and the command table.
# GENERATED scales the number of commands. TEST_SEED=n repeats a run.
. "$(dirname "$0")/lib.sh"
start_redis_8 "$P"
"$B/kvd" --node-data "$T/d" --resp-port "$N" --native-port $((N + 1)) 2>"$T/kvd.log" &
started="$started $!"
until_ok 10 sh -c "redis-cli -p $N set ready yes | grep -q OK" || die "kvd does not serve within 10 s"
"$B/differential" --redis-8 "127.0.0.1:$P" "127.0.0.1:$N" tests/e2e/redis_8_commands.txt \
    tests/e2e/redis_8_exceptions.txt "${GENERATED:-$(sized 1000 25000)}" "${TEST_SEED:-1}" || die "the replies differ"
needs_redis_py
timeout 60 /usr/bin/python3 tests/e2e/command_table.py "$N" "$P" redis-8 || die "the tables differ"
