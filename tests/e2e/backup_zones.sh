#!/bin/sh
# A restored keyspace is never outside its zones, unless --zones says so.
# test: quick
. "$(dirname "$0")/lib.sh"
KVD_NODE_ZONE=us cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
cluster add --zone eu >/dev/null || die "add a node"
kvctl keyspace create eu --replicas 1 --partition hash:1 --zones eu >/dev/null || die "create"
kvctl --keyspace eu put name only-in-europe >/dev/null || die "put"
kvctl backup create "$T/b" --keyspace eu >/dev/null || die "backup"
restore() { kvctl backup restore "$T/b" --keyspace eu "$@" >/dev/null 2>"$T/err"; }
placed() { kvctl keyspace show "$1" -o json | jq -c '[.zones, .ranges[0].nodes]'; }
restore --as saved || die "restore: $(cat "$T/err")"
expect "its place" '[["eu"],[2]]' "$(placed saved)"
expect "files in the other zone" "" "$(grep -lr only-in-europe "$T/c/node-1/data")"

kvctl put name anywhere >/dev/null || die "put"
kvctl backup create "$T/plain" --keyspace default >/dev/null || die "backup"
restore_plain() { kvctl backup restore "$T/plain" --keyspace default --zones eu "$@" >/dev/null 2>"$T/err"; }
restore_plain --as zoned || die "restore of a keyspace without zones: $(cat "$T/err")"
expect "its place" '[["eu"],[2]]' "$(placed zoned)"
kvctl keyspace create free --replicas 1 --partition hash:1 >/dev/null || die "create"
restore_plain --as free
expect "into a keyspace that may be elsewhere: exit" 4 $?
restore_plain --force || die "restore of default: $(cat "$T/err")"
expect "the place of default" '[["eu"],[2]]' "$(placed default)"

kvctl keyspace create cart --mode ap --replicas 1 --partition hash:1 >/dev/null || die "create"
kvctl backup create "$T/ap" --keyspace cart >/dev/null || die "backup"
kvctl keyspace alter cart --zones eu --timeout 30s >/dev/null || die "alter"
kvctl backup restore "$T/ap" --keyspace cart --force >/dev/null || die "restore of an AP keyspace"
expect "it keeps the zones that it has gained" '[["eu"],[2]]' "$(placed cart)"

cordon 2
restore --as nowhere
expect "without a node in its zones: exit" 4 $?
grep -q 'has no node in its zones' "$T/err" || die "the refusal: $(cat "$T/err")"
restore --as moved --zones us || die "restore into another zone: $(cat "$T/err")"
expect "its place" '[["us"],[1]]' "$(placed moved)"
expect "its key" only-in-europe "$(kvctl --keyspace moved get name -o raw)"
