#!/bin/sh
# kvctl migrate from real servers (migrate.py). The longer runs add failovers, a Redis Cluster, TLS, and every server
# that REDIS_SERVERS lists, separated by colons.
# test: seconds=600 tsan=quick
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
node_start --limit-value 8MiB --resp-sentinel-port 0 # the servers take the ports from P + 4 on
expect "CLUSTER on the plain port" "ERR This instance has cluster support disabled" "$(cli cluster info)"
expect "CLUSTER on the cluster port and in kvctl" "3300 3300" \
    "$(redis-cli -p $((P + 2)) cluster keyslot b) $(ctl cluster keyslot b)"
longer="sessions skips large late moves kills rivals slow_owner dead_owner outage oversized replica mixture"
longer="$longer last_deletes last_expires last_of_databases silent_sentinels failover tls cluster long_strings"
scenarios=${SCENARIOS:-commands every_write refusals selection forced deliveries $(sized "" "$longer")}
# shellcheck disable=SC2086,SC2154 # a list; node_start sets pid
KVD_PID=$pid /usr/bin/python3 tests/e2e/migrate.py "$B/kvctl" "$T" "$P" $scenarios || die "migrate.py"
