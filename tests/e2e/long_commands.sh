#!/bin/sh
# Commands that hold an event loop for longer than an election timeout, or break a limit, cost no election.
# test: soak alone tsan=never seconds=600
. "$(dirname "$0")/lib.sh"
needs_redis_py
export KVD_RESP_DEADLINE=60s KVD_RAFT_BUSY_MAX=30s KVD_RAFT_QUIET=0s KVD_LIMIT_SCRIPT_TIME=700ms
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
until_ok 30 settled 1 || die "the cluster does not settle"
until_ok 30 led_as_preferred || die "the leaders do not settle" # a transfer that times out ends in an election
timeouts() { cat "$T"/c/node-?/log | grep -cE 'role=precandidate|link-down'; }
before=$(timeouts)
timeout "$([ -n "${SANITIZED:-}" ] && echo 550 || echo 250)" /usr/bin/python3 tests/e2e/long_commands.py "$P" || die "redis-py"
expect "no election, and no link lost" "$before" "$(timeouts)"
