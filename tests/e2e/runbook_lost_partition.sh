#!/bin/sh
# Follows "A lost partition" of docs/guide/runbook.md: two of five machines die with the majority of a partition of
# `default`. Its keys come back from the archive, the other keys keep their newer values, and the dead nodes can leave.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
lost=''
runbook_fill() {
    printf '%s\n' "$1" | sed "s|give-up 4 7|give-up $lost|; s|backup-1 --lost|/mnt/archive --lost|" |
        sed "s| /mnt/archive| $T/archive|"
}
reaches() { admin backup list "$T/archive" -o json | jq -e ".ranges[-1].to >= \"$1\""; }
voters_of() { # PARTITION
    for node in 1 2 3 4 5; do admin node show $node; done |
        jq -sc "[.[].groups[] | select(.id == $1 and .role == \"leader\") |
            .replicas[] | select(.role == \"voter\").node]"
}
# Two nodes of partition 1 that are no majority of partition 0, once nothing moves. Otherwise one replica moves.
finds_victims() {
    admin job list -o json | jq -se 'all(.state == "done" or .state == "cancelled")' >/dev/null || return 1
    sets=$(jq -nc "{own: $(voters_of 1), catalog: $(voters_of 0)}") || return 1
    victims=$(echo "$sets" |
        jq -r '(.own - .catalog) as $apart | select($apart != []) | ($apart + (.own - $apart))[:2][]')
    [ -n "$victims" ] && return
    admin partition move 1 "$(echo "$sets" | jq '.own[0]')" "$(echo "$sets" | jq '([1, 2, 3, 4, 5] - .own)[0]')"
    return 1
}
names_lost() {
    lost=$(admin doctor -o json | jq -r '.findings[].risky_command // empty' | sed -n 's/^kvctl partition give-up //p')
    [ -n "$lost" ]
}

runbook_cluster db4 db5
runbook_load
for machine in db4 db5; do
    node_start $machine "$(on db1 kvctl node add -q) --advertise $machine"
    until_ok 60 admin node show "${machine#db}" || die "$machine does not join"
done
admin keyspace drop carts --yes carts >/dev/null || die "drop"
runbook_follow 'Keep an archive'
until_ok 60 reaches "$(date -u +%FT%T.%3NZ)" || die "nothing is archived"
admin partition give-up 1 >/dev/null 2>&1 && die "a partition that serves is given up"

sleep 10 # for the balancer
until_ok 90 finds_victims || die "no two nodes can be lost: $(admin status)"
for node in $victims; do node_kill "db$node"; done
until_ok 60 names_lost || die "doctor does not name the partitions: $(admin doctor)"
runbook_follow 'A lost partition'
for keyspace in default orders; do
    admin --keyspace $keyspace export - -q | sort | cmp - "$T/rows.tsv" || die "$keyspace differs"
done
admin put order:1 again >/dev/null || die "the keyspace takes no writes"
until_ok 60 reaches "$(date -u +%FT%T.%3NZ)" || die "the archive does not go on"
for node in $victims; do admin node drain "$node" >/dev/null 2>&1; done
for node in $victims; do
    until_ok 120 admin node remove "$node" || die "node $node cannot be removed: $(admin doctor)"
done
