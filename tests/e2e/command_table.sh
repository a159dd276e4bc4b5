#!/bin/sh
# COMMAND INFO and COMMAND DOCS against Valkey, for every command that both have.
. "$(dirname "$0")/lib.sh"
needs_redis_py
start_valkey 127.0.0.1 "$P"
"$B/kvd" --node-data "$T/d" --resp-port "$N" --native-port $((N + 1)) 2>"$T/kvd.log" &
started="$started $!"
until_ok 10 sh -c "redis-cli -p $N set ready yes | grep -q OK" || die "kvd does not serve within 10 s"
timeout 60 /usr/bin/python3 tests/e2e/command_table.py "$N" "$P" || die "the tables differ"
