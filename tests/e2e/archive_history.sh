#!/bin/sh
# An archive under a careless operator: an emptied primary, an adoption, a lost keyspace, damage and a slow restore.
# test: soak seconds=400
. "$(dirname "$0")/lib.sh"
sites_kill() { for site in far spare; do BUILD=$B tools/cluster kill all --dir "$T/$site" >/dev/null 2>&1; done; }
trap 'sites_kill; (exit $ended_with); cleanup' EXIT
ended_with=1
export KVD_DOCTOR_ARCHIVE_AGE=8s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
BUILD=$B tools/cluster up --dir "$T/far" --nodes 1 --base-port $((P + 5)) >/dev/null || die "up, the second site"
rm -f "$port_lock" && reserve_ports # ten more
BUILD=$B tools/cluster up --dir "$T/spare" --nodes 1 --base-port "$P" >/dev/null || die "up, the third site"
/usr/bin/python3 -B tests/e2e/archive_history.py "$B" "$T" || die "archive_history.py"
ended_with=0
