#!/bin/sh
# The dashboard in headless Chromium: the overview under load, keys with markup, the CAP page, and failures.
# test: soak
. "$(dirname "$0")/lib.sh"
start_with_partitions 8 # the overview lists them
command -v chromium >/dev/null || { echo "skipped: chromium is not installed"; exit 0; }
export P T B PYTHONDONTWRITEBYTECODE=1
cluster up --nodes 5 --base-port "$P" >/dev/null || die "the cluster does not start"
TMPDIR=$T timeout 280 /usr/bin/python3 tests/e2e/dashboard.py || die "the dashboard"
