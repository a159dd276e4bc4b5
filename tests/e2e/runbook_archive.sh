#!/bin/sh
# Follows the runbook's sections on the archive: a flush is undone, the sites are switched and switched back, then all
# nodes are lost, and the old site returns.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
moment=''
runbook_fill() { printf '%s\n' "$1" | sed "s|2027-01-05T14:02:00Z|$moment|; s| /mnt/archive| $T/archive|"; }
now() { date -u +%FT%T.%3NZ; }
reaches() { admin backup list "$T/archive" -o json | jq -e ".ranges[-1].to >= \"$1\""; }
standby_has() { [ "$(runbook_on far kvctl --keyspace orders get "$1")" = "$2" ]; }
runbook_cluster far
runbook_load
runbook_follow 'Keep an archive'
until_ok 60 reaches "$(now)" || die "nothing is archived"
node_start far kvd --advertise far --bootstrap
node_stop far
node_start far kvd --advertise far
on far kvctl ready --timeout 30s >/dev/null || die "far is not ready"
runbook_follow 'Keep a standby'

admin --keyspace orders put late kept >/dev/null || die "put"
moment=$(now)
admin --keyspace orders flushdb >/dev/null && admin put untouched new >/dev/null || die "the accident"
until_ok 60 reaches "$(now)" || die "the flush is not archived"
runbook_follow 'Go back to 14:02'
runbook_has_rows "after going back"
expect "the last write before the flush" kept "$(admin --keyspace orders get late)"
expect "another keyspace" new "$(admin get untouched)"
runbook_is_healthy
runbook_follow 'Undo it'
expect "the undo brings the flush back" "" "$(admin --keyspace orders export - -q)"
admin backup undo "$(admin backup restores -o json | jq -s '.[-1].restore')" >/dev/null || die "the undo is not undone"
runbook_has_rows "after undoing the undo"

admin --keyspace carts put fresh cart >/dev/null || die "put"
runbook_follow 'Switch sites and back'
expect "an AP write after the switchover" cart "$(runbook_on far kvctl --keyspace carts get fresh)"
runbook_on far kvctl put away written >/dev/null || die "the second site takes no writes"
admin put refused 1 >/dev/null 2>&1 && die "the first site takes writes"
runbook_follow 'Switch back'
expect "a write of the second site" written "$(admin get away)"
runbook_has_rows "after switching back"

admin --keyspace orders put last word >/dev/null || die "put"
until_ok 60 standby_has last word || die "the standby does not follow"
until_ok 60 runbook_on far kvctl --keyspace carts get fresh || die "the standby lacks the AP keys"
for machine in db1 db2 db3; do node_kill $machine; done
runbook_follow 'Lose a site'
for keyspace in default orders carts; do
    runbook_on far kvctl --keyspace $keyspace export - -q --prefix order: | sort | cmp - "$T/rows.tsv" ||
        die "$keyspace differs at the second site"
done
runbook_on far kvctl --keyspace orders put order:1 again >/dev/null || die "the second site takes no writes"
on admin kvctl --addr far:7401 --key alice.key get untouched >/dev/null || die "the users have not come"

for machine in db1 db2 db3; do node_start $machine kvd --advertise $machine; done
is_fenced() { admin doctor | grep 'another cluster was promoted'; }
until_ok 120 is_fenced || die "the old site does not learn of the promotion: $(admin doctor)"
runbook_follow 'Fail back'
runbook_follow 'Switch back'
expect "a write of the second site" again "$(admin --keyspace orders get order:1)"
admin put back 1 >/dev/null || die "the first site takes no writes"
