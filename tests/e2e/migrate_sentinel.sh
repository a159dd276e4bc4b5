#!/bin/sh
# kvctl migrate while Redis's Sentinel replaces the source. The scenarios are in migrate.py.
# test: seconds=300
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
node_start --resp-sentinel-port 0 # the servers take the ports from P + 4 on
/usr/bin/python3 tests/e2e/migrate.py "$B/kvctl" "$T" "$P" replaced_master followed_master || die "migrate.py"
