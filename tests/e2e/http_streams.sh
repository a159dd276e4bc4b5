#!/bin/sh
# Server-sent events and WebSockets: resuming through a split and a kill, multiplexing, slow consumers.
# test: quick memory
. "$(dirname "$0")/lib.sh"
/usr/bin/python3 -c 'import websockets' 2>/dev/null || { echo "skipped: no python3-websockets here"; exit 0; }
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_LIMIT_OUTPUT_TIME=6s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
timeout 400 /usr/bin/python3 tests/e2e/http_streams.py || die "streams"
expect "nodes stop cleanly with streams open" 1 "$(grep -c 'stopped.*clean=1' "$T/c/node-1/log")"
