#!/bin/sh
# TLS beside plain text, client certificates, and files that are renewed by swapping a link; see tls_clients.py.
. "$(dirname "$0")/lib.sh"
export T B P N
/usr/bin/python3 -B tests/e2e/tls_clients.py || die "tls_clients.py"
