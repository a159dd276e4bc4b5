#!/bin/sh
# kvctl migrate --to real servers (migrate_back.py), and a round trip from Valkey through kvd to another Valkey under
# the grammar's random commands. TEST_SEED=n repeats a run.
# test: seconds=600 tsan=quick
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
node_start --resp-sentinel-port 0 # the servers take the ports from P + 4 on
export B P PYTHONDONTWRITEBYTECODE=1 KVD_PID="$pid" COMMANDS="${COMMANDS:-$(sized 60 1000)}"
scenarios() { /usr/bin/python3 tests/e2e/migrate_back.py "$B/kvctl" "$T" "$P" "$@" || die "migrate_back.py"; }
# shellcheck disable=SC2086 # a list
[ -z "${SCENARIOS:-}" ] || { scenarios $SCENARIOS && exit; }
if has_valkey; then ONLY_SERVER=$valkey scenarios round_trip; fi
# shellcheck disable=SC2046 # a list
scenarios refusals changes busy_queues large_keys lost_positions first_copy restores lost_kvd supervised \
    $(sized "" behind_sentinel)
if ! is_quick && redis=$(sh tools/deps redis); then ONLY_SERVER=$redis scenarios large_keys; fi
