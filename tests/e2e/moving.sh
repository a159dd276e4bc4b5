#!/bin/sh
# Moving from Redis and back: migrate check, function libraries, the stream commands of Redis 8, and the files of Redis
# that kvd and kvctl must not mistake for their own. The scenarios are in migrate.py.
# test: seconds=300 tsan=quick
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
. tests/e2e/lib_node.sh
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }

refuses() { # TEXT OPTION..
    text=$1 && shift
    ! timeout 20 "$B/kvd" --node-data "$T/unused" --resp-port "$P" --native-port "$N" "$@" 2>"$T/said" || die "kvd $*"
    grep -q "$text" "$T/said" && ! grep -q s3cr "$T/said" || die "kvd $*: $(cat "$T/said")"
}
printf '# Note: mine\r\nPORT 6379\r\nrequirepass s3cr\r\nuser app on >s3cr ~* +@all\r\n' >"$T/a"
printf 'port 26379\nsentinel monitor orders 127.0.0.1 6379 2\n' >"$T/b"
printf '\357\273\277user app on >s3cr ~* +@all' >"$T/c"
printf 'resp:\n  host: 127.0.0.1\n  port 7400\n' >"$T/mistyped"
refuses "redis.conf.*migrate check" "$T/a"
refuses "redis.conf.*migrate check" --config "$T/a"
refuses "sentinel.conf.*migrate check" --check-config --config "$T/b"
refuses "users.acl.*migrate check" --config "$T/c"
refuses "users.acl.*migrate check" --resp-users "$T/c"
refuses "mistyped:.*not YAML" --config "$T/mistyped"

mkdir "$T/d" && : >"$T/d/dump.rdb"
node_start --resp-sentinel-port 0 # the servers take the ports from P + 4 on
node_stop
node_start --resp-sentinel-port 0
expect "hints at the first start only" 1 "$(grep -c 'd/dump.rdb.*kvctl import' "$T/kvd.log")"

scenarios() { KVD_PID=$pid /usr/bin/python3 tests/e2e/migrate.py "$B/kvctl" "$T" "$P" "$@" || die "migrate.py"; }
scenarios functions shared_libraries compared_libraries refused_libraries append_only own_deletes check \
    exchanged_libraries eviction cache unreadable_string
if redis=$(sh tools/deps redis); then
    ONLY_SERVER=$redis scenarios idempotent acked_trims disputed_sizes disputed_dumps lazy_expiry
else
    echo "skipped: no Redis 8.8 to migrate from; see docs/dev/testing.md"
fi
if has_valkey; then ONLY_SERVER=$valkey scenarios disputed_sizes disputed_dumps lazy_expiry; fi
scenarios second_server
node_stop
rm -r "$T/d"
node_start --resp-sentinel-port 0
scenarios users
