#!/bin/sh
# Strings beyond one row, log entry or reply, beside Valkey: commands, transactions, limits, and every way out and in.
# test: seconds=600
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
export P N T B PYTHONDONTWRITEBYTECODE=1
start_valkey 127.0.0.9 "$P"
node_start --resp-host 127.0.0.1
# shellcheck disable=SC2046,SC2086 # a list
/usr/bin/python3 tests/e2e/huge_strings.py \
    ${SCENARIOS:-commands transactions limits $(sized "" "whole_values large_commands backup transfer names")} ||
    die "huge_strings.py"
node_stop
