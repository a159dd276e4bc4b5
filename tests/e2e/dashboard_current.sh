#!/bin/sh
# The dashboard shows no stale or misleading figure: caches, followed keys, the archive, AP keyspaces and slow polls.
# test: soak seconds=450
. "$(dirname "$0")/lib.sh"
command -v chromium >/dev/null || { echo "skipped: chromium is not installed"; exit 0; }
export P T B PYTHONDONTWRITEBYTECODE=1
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
TMPDIR=$T timeout 400 /usr/bin/python3 tests/e2e/dashboard_current.py || die "the dashboard"
