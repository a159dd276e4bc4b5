#!/bin/sh
# RDB files, DUMP, RESTORE and MIGRATE between kvd and real servers (rdb.py): every redis-server and valkey-server on
# PATH, and the programs that REDIS_SERVERS lists, separated by colons.
# test: tsan=quick
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
# Export tries a list in one read. A sanitized node would fill limit.output for longer than kvctl waits for a ping.
[ "${SANITIZED:-}" != thread ] || export KVD_LIMIT_OUTPUT=20MiB
node_start --limit-value 8MiB
/usr/bin/python3 tests/e2e/rdb.py "$B/kvctl" "$T" "$P" "$N" "$(sized 20000 1000000 80000)" || die "rdb.py"
