#!/bin/sh
# The limits that the manual states can be reached, and not passed: over RESP, libkv, kvctl, HTTP and WebSocket.
# The quick run has one node and leaves out the large limits. The full one has three, which forward and replicate.
# test: quick seconds=900 tsan=quick
. "$(dirname "$0")/lib.sh"
export P T B PYTHONDONTWRITEBYTECODE=1
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=60s
for KVD_LIMIT_VALUE in $(sized 1KiB '1KiB 8MiB'); do
    export KVD_LIMIT_VALUE
    cluster up --nodes "$(sized 1 3)" --base-port "$P" >/dev/null || die "the cluster does not start"
    timeout 600 /usr/bin/python3 tests/e2e/limits.py || die "limit.value $KVD_LIMIT_VALUE"
    cluster down >/dev/null || die "the cluster does not stop"
    expect "the node stops cleanly" 1 "$(grep -c 'stopped.*clean=1' "$T/c/node-1/log")"
    rm -rf "$T/c"
done
