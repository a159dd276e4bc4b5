#!/bin/sh
# Data directories, backups and archives that earlier releases wrote (tests/fixtures) open whole.
# FIXTURES="NAME.." selects some.
# test: quick long seconds=600
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
# shellcheck disable=SC2086 # a list
PYTHONPATH=tests/fixtures /usr/bin/python3 -B tests/e2e/stored_data.py "$T" ${FIXTURES:-} || die "stored data"
