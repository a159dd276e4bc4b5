#!/bin/sh
# Generated commands by every entrance and wrapper, on three nodes with default settings; see cross_path.py.
# CROSS_PATH_SECONDS adds rounds until that time is over.
# test: quick long
. "$(dirname "$0")/lib.sh"
redis-server --version 2>/dev/null | grep -qF ' v=7.0.' || { echo "skipped: the reference is Redis 7.0"; exit 0; }
export P T B BUILD="$B" PYTHONDONTWRITEBYTECODE=1
redis-server --port "$P" --bind 127.0.0.9 --save '' --dir "$T" >"$T/redis.log" &
started="$started $!"
"$B/kvd" --node-data "$T/reference" --resp-host 127.0.0.8 --resp-port "$P" --native-host 127.0.0.8 --native-port "$N" \
    2>"$T/reference.log" &
started="$started $!"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
for host in 127.0.0.8 127.0.0.9; do
    until_ok 30 sh -c "redis-cli -h $host -p $P dbsize | grep -qx 0" || die "the server on $host does not start"
done
rounds=16
is_quick || [ -n "${SANITIZED:-}" ] || rounds=48 # `make cross-path` is the long run under sanitizers
/usr/bin/python3 tests/e2e/cross_path.py "${TEST_SEED:-1}" $rounds "${CROSS_PATH_SECONDS:-0}" ||
    die "the paths disagree"
crossed 1 2 3
