#!/bin/sh
# Keyspace notifications compared with redis-server, client tracking and MONITOR, across three nodes.
# test: quick tsan=quick
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
export P T B PYTHONDONTWRITEBYTECODE=1
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s
parts="tracking waits events burst numbers monitor failures rights"
if redis-server --version 2>/dev/null | grep -qF ' v=7.0.'; then
    redis-server --port "$P" --bind 127.0.0.9 --save '' --dir "$T" >"$T/redis.log" &
    started="$started $!"
    until_ok 10 redis-cli -h 127.0.0.9 -p "$P" ping || die "redis-server does not start"
    parts="compare $parts"
fi
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
kvctl --timeout 20s keyspace create carts --mode ap >/dev/null || die "no AP keyspace"
check() { timeout 280 /usr/bin/python3 tests/e2e/notifications.py "$@" || die "notifications.py $*"; } # PART..
check "${parts%% *}"
has_one_partition || crossed 1 2 3 # later parts restart nodes
# shellcheck disable=SC2086 # a list
check ${parts#* }
