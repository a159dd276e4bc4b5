#!/bin/sh
# The transfers of `make run`, which check their own balances.
# test: soak
. "$(dirname "$0")/lib.sh"
start_with_partitions 8
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
BUILD=$B tools/demo-transfer "$T/c" >"$T/demo.log" 2>&1 || die "the demo fails"
cat "$T/demo.log"
expect "the accounts are in two partitions" 1 "$(grep -c ' 2 participants' "$T/demo.log")"
expect "the total, before and after" 2 "$(grep -c 'total 2000$' "$T/demo.log")"
# A commit record of the killed node delays no client, so the demo can end before recovery has removed it.
is_unlocked() { open=$(kvctl txn list -o json) && echo "$open" && [ -z "$open" ]; }
until_ok 10 is_unlocked || die "a lock is left"
