#!/bin/sh
# kvctl doctor, /v1/doctor and kvd_findings on three nodes, with each finding caused and then mended. Those of full and
# hung disks, clocks, quarantine and restored directories are caused by the tests of these subjects.
# test: quick
. "$(dirname "$0")/lib.sh"
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_DOCTOR_STUCK_AFTER=2s KVD_DOCTOR_DISK_FREE=1MiB
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 280 /usr/bin/python3 tests/e2e/doctor.py || die "doctor"
