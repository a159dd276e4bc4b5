#!/bin/sh
# Follows "An accidental deletion" of docs/guide/runbook.md for a CP and an AP keyspace: some keys are deleted, then the
# keyspace is dropped. What was saved comes back, and newer writes elsewhere stay. Then follows "A lost keyspace".
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
victim=orders
runbook_fill() { printf '%s\n' "$1" | sed "s/ orders/ $victim/"; }
runbook_cluster
runbook_load
admin user add shop write orders --public-key "$(on admin kvd --make-key shop.key)" >/dev/null || die "a user"
admin --keyspace orders put newer old >/dev/null && admin --keyspace carts put newer old >/dev/null || die "put"
admin keyspace create lone --partition hash:3 --replicas 1 >/dev/null &&
    admin --keyspace lone import -q - <"$T/rows.tsv" >/dev/null || die "a keyspace with one replica"
runbook_follow 'Take backups'
admin put untouched new >/dev/null || die "put"

for victim in orders carts; do
    admin --keyspace $victim put newer new >/dev/null || die "put"
    # shellcheck disable=SC2046 # a list
    expect "the accident in $victim" 100 "$(admin --keyspace $victim del $(seq -f order:%g 100))"
    runbook_follow 'Bring some keys back'
    expect "the last command" 'value 1' "$(cat "$T/out")"
    runbook_has_rows "after some keys of $victim are brought back"
    expect "a newer key outside the prefix" new "$(admin --keyspace $victim get newer)"

    runbook_follow 'Bring a keyspace back'
    expect "--force discards newer writes" old "$(admin --keyspace $victim get newer)"
    admin keyspace drop $victim --yes $victim >/dev/null || die "drop"
    runbook_follow 'Bring a keyspace back'
    runbook_has_rows "after $victim is brought back"
done
expect "another keyspace" new "$(admin get untouched)"
shop_reads() { admin --addr db1:7401 --key shop.key --keyspace orders get order:1; }
shop_reads 2>/dev/null && die "a right has outlived the drop of its keyspace"
admin user grant shop write orders >/dev/null || die "grant"
expect "the keyspace's user" 'value 1' "$(shop_reads)"
runbook_is_healthy

node_kill db3
rm -r "$T/db3/kvd-data"
runbook_doctor_finds majority_lost 'kvctl keyspace drop lone --yes lone --force'
runbook_follow 'A lost keyspace'
admin --keyspace lone export - -q | sort | cmp - "$T/rows.tsv" || die "the lost keyspace is not back"
runbook_run admin 'kvctl node replace 3'
runbook_run db3 'kvd --join db2:7401 --token TOKEN --advertise db3'
runbook_is_healthy
