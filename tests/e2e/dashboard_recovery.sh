#!/bin/sh
# The dashboard tells the truth about restores, an archive and a standby, and stays usable beside very long values.
# test: soak seconds=250
. "$(dirname "$0")/lib.sh"
command -v chromium >/dev/null || { echo "skipped: chromium is not installed"; exit 0; }
export P T B PYTHONDONTWRITEBYTECODE=1
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
TMPDIR=$T timeout 220 /usr/bin/python3 tests/e2e/dashboard_recovery.py || die "the dashboard"
