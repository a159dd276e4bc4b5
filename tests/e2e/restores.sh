#!/bin/sh
# Restores that are interrupted, overtaken and undone, with their feeds, connections and users.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
cluster up --nodes "$(sized 1 3)" --base-port "$P" >/dev/null || die "up"
/usr/bin/python3 -B tests/e2e/restores.py "$B" "$T" "$P" || die "restores.py"
