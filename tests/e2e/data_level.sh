#!/bin/sh
# Which data directories count as older than feature level 6, also after damage, and what cluster.upgrade_data does.
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
PYTHONPATH=tests/fixtures /usr/bin/python3 -B tests/e2e/data_level.py "$T" || die "data levels"
