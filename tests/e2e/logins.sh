#!/bin/sh
# Logins on the Redis and HTTP ports: pools, guessers and their neighbours, lack of memory, a stop during a check.
# test: memory
. "$(dirname "$0")/lib.sh"
/usr/bin/python3 -B tests/e2e/logins.py "$B" "$T" "$P" || die "logins"
