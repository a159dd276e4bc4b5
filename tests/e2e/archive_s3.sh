#!/bin/sh
# S3 as it really is, in a mock: stores that lack features or rights, credentials that expire, and slow requests.
. "$(dirname "$0")/lib.sh"
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
/usr/bin/python3 -B tests/e2e/archive_s3.py "$B" "$T" || die "archive_s3.py"
