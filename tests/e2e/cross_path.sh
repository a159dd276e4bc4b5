#!/bin/sh
# Generated commands by every entrance and wrapper, on three nodes with default settings; see cross_path.py.
# CROSS_PATH_SECONDS adds rounds until that time is over.
# test: quick long
. "$(dirname "$0")/lib.sh"
export P N T B BUILD="$B" PYTHONDONTWRITEBYTECODE=1
start_valkey 127.0.0.9 "$P"
"$B/kvd" --node-data "$T/reference" --resp-host 127.0.0.8 --resp-port "$P" --native-host 127.0.0.8 --native-port "$N" \
    2>"$T/reference.log" &
started="$started $!"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
until_ok 30 sh -c "redis-cli -h 127.0.0.8 -p $P dbsize | grep -qx 0" || die "the reference does not start"
rounds=18
is_quick || [ -n "${SANITIZED:-}" ] || rounds=54 # `make cross-path` is the long run under sanitizers
/usr/bin/python3 tests/e2e/cross_path.py "${TEST_SEED:-1}" $rounds "${CROSS_PATH_SECONDS:-0}" ||
    die "the paths disagree"
has_one_partition || crossed 1 2 3
