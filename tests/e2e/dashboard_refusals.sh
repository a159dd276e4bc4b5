#!/bin/sh
# The dashboard of a cluster that has its quorums and still refuses requests, and its page Keys with awkward keys.
# test: soak
. "$(dirname "$0")/lib.sh"
command -v chromium >/dev/null || { echo "skipped: chromium is not installed"; exit 0; }
[ -e "$B/fatal_key.so" ] || die "no $B/fatal_key.so, run make tests-built"
start_with_partitions 1
# shellcheck disable=SC3045 # dash and bash have it
ulimit -c 0
export P T B PYTHONDONTWRITEBYTECODE=1
TMPDIR=$T timeout 280 /usr/bin/python3 tests/e2e/dashboard_refusals.py || die "the dashboard"
