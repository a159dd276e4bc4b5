#!/bin/sh
# Budgets and eviction as clients and operators see them, on three nodes.
. "$(dirname "$0")/lib.sh"
export P T B PYTHONDONTWRITEBYTECODE=1
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 280 /usr/bin/python3 tests/e2e/caches.py || die "caches.py"
