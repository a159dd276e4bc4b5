#!/bin/sh
# limit.client_memory closes the largest connections and refuses the largest transactions, and spares ordinary load.
# test: quick
. "$(dirname "$0")/lib.sh"
start_with_partitions 8 # only a transaction across partitions counts towards the limit
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_LIMIT_CLIENT_MEMORY=16MiB
export KVD_LIMIT_OUTPUT_TIME=100s KVD_LIMIT_HANDSHAKE=100s KVD_LIMIT_SILENCE=100s # nothing else closes a client
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s KVD_RAFT_ELECTION=1s KVD_LIMIT_SCRIPT_TIME=2s
"$B/kvd" --check-config --limit-client-memory 1MiB 2>&1 | grep -q 'at least eight times limit.value' ||
    die "a budget that holds no value is accepted"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
timeout 300 /usr/bin/python3 tests/e2e/client_memory.py || die "client memory"
crossed 1 2 3
