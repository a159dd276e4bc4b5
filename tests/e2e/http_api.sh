#!/bin/sh
# The HTTP API: keys, preconditions, idempotency keys, scans, transactions, status, Host and Origin.
# test: quick
. "$(dirname "$0")/lib.sh"
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_HTTP_NAMES=kv.example KVD_HTTP_ORIGINS=https://app.example
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
timeout 200 /usr/bin/python3 tests/e2e/http_api.py || die "the API"
echo stored | curl -sf -T - "http://127.0.0.1:$((P + 3))/v1/kv/default/piped" >/dev/null || die "curl -T -"
expect "curl reads what it piped" stored "$(curl -sf "http://127.0.0.2:$((P + 3))/v1/kv/default/piped")"
crossed 1 2 3
