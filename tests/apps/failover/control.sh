#!/bin/sh
# Runs run.py with these arguments in a network namespace, since only a firewall can cut Valkey's links.
. "$(dirname "$0")/../../e2e/lib_namespace.sh"
exec /usr/bin/python3 -B "$(dirname "$0")/run.py" "$@"
