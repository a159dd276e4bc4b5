#!/bin/sh
# Follows "A lost majority" of docs/guide/runbook.md: two of three machines die with their data. The rebuilt cluster has
# every key, deadline and user, and in the end it survives the loss of the survivor.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
runbook_may_fail() { [ "$2 $3" = 'kvctl doctor 6' ]; }
runbook_cluster db4 db5
runbook_load
admin put session open --ttl 1h >/dev/null && admin rpush queue a b c >/dev/null || die "a deadline and a list"
admin repair carts >/dev/null || die "repair"
has_caught_up() { # db1 has all that is committed
    [ "$(admin node show 1 | jq '[.groups[].commit] | add')" = \
        "$(admin status -o json | jq '[.groups[].commit] | add')" ]
}
until_ok 20 has_caught_up || die "db1 stays behind"

for machine in db2 db3; do node_kill $machine && rm -r "$T/$machine/kvd-data"; done
runbook_doctor_finds majority_lost 'kvctl backup rebuild'
runbook_follow 'A lost majority'
told "doctor" 'follow "A lost majority" in the runbook.*and run:$' "$(cat "$T/out")"
on db1 kvctl backup rebuild kvd-data early >/dev/null 2>&1 && die "a running node's directory is read"

node_stop db1
runbook_follow 'Rebuild from a survivor'
told "rebuild" 'keyspace orders: writes after .* may be missing' "$(cat "$T/err")"
runbook_has_rows "on one node, for a user of the old cluster"
on db1 kvctl backup restore rebuilt --force >/dev/null || die "the restore cannot be repeated"
runbook_follow 'Add machines again'
# Besides orders and carts, the restores keep two copies of carts, one of orders and one of default.
until_ok 120 runbook_is_whole $((4 + 6 + runbook_first)) || die "the keyspaces do not grow back: $(admin status)"
runbook_is_healthy

node_kill db1
runbook_has_rows "on the new machines"
expect "the list" 'a b c' "$(admin lrange queue 0 -1 -o raw | xargs)"
left=$(admin ttl session -o raw)
[ "$left" -gt 3000 ] && [ "$left" -le 3600 ] || die "the deadline is in $left s"
admin put last write >/dev/null || die "the new machines are no majority"
