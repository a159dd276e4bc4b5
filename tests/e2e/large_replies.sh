#!/bin/sh
# Large replies reuse their memory, each client gets its own bytes, and an idle node gives the memory back.
# test: quick memory tsan=never
. "$(dirname "$0")/lib.sh"
export P T B PYTHONDONTWRITEBYTECODE=1
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the cluster does not start"
timeout 100 /usr/bin/python3 tests/e2e/large_replies.py || die "large replies"
