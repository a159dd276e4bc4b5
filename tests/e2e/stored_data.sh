#!/bin/sh
# Data directories, backups and archives that earlier releases wrote (tests/fixtures) open whole.
# `make test` opens a sample with every format, and `make soak` opens all. FIXTURES="NAME.." selects others.
# test: quick long seconds=600
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
sample="4981f411-archive 4981f411-cluster 85d379ed-single 841358ff-single"
sample="$sample cbd3178-single-workers 49b23b1-single-workers a3ce2bd-single"
fixtures=${FIXTURES:-$(sized "$sample" "")}
# shellcheck disable=SC2086 # a list
PYTHONPATH=tests/fixtures /usr/bin/python3 -B tests/e2e/stored_data.py "$T" $fixtures || die "stored data"
