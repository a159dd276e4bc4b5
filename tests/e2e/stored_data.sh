#!/bin/sh
# The data directories, backups and archives that each release wrote (tests/fixtures) open whole.
# FIXTURES="NAME.." selects some of them.
# test: quick long seconds=1800
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
mkdir "$T/passwords" && export PASSWORD_CACHE="$T/passwords"
# shellcheck disable=SC2086 # a list
PYTHONPATH=tests/fixtures /usr/bin/python3 -B tests/e2e/stored_data.py "$T" ${FIXTURES:-} || die "stored data"
