#!/bin/sh
# Backups in a directory and in a mock of S3: encryption, paging, errors, and a store that is slow or absent.
. "$(dirname "$0")/lib.sh"
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
/usr/bin/python3 -B tests/e2e/backup_dest.py "$B" "$T" "$B/kvctl" --cluster "$T/c/cluster.json" || die "backup_dest.py"
