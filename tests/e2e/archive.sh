#!/bin/sh
# The archive: restores to a moment, a standby and its promotion, crashes of the archiver, gaps and damage.
. "$(dirname "$0")/lib.sh"
trap 'BUILD=$B tools/cluster kill all --dir "$T/far" >/dev/null 2>&1; (exit $ended_with); cleanup' EXIT
ended_with=1
export KVD_ARCHIVE_BACKLOG=6MiB KVD_DOCTOR_ARCHIVE_AGE=4s
cluster up --nodes "$(sized 1 3)" --base-port "$P" >/dev/null || die "up"
BUILD=$B tools/cluster up --dir "$T/far" --nodes 1 --base-port $((P + 5)) >/dev/null || die "up, the second site"
/usr/bin/python3 -B tests/e2e/archive.py "$B" "$T" "$P" "$(sized 1 3)" || die "archive.py"
ended_with=0
