#!/bin/sh
# The dashboard as an operator uses it: it says nothing false, and has what people look for.
# test: soak
. "$(dirname "$0")/lib.sh"
command -v chromium >/dev/null || { echo "skipped: chromium is not installed"; exit 0; }
export P T B PYTHONDONTWRITEBYTECODE=1
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
TMPDIR=$T timeout 280 /usr/bin/python3 tests/e2e/dashboard_operator.py || die "the dashboard"
