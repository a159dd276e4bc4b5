#!/bin/sh
# The only owner of an AP partition loses its disk. Nothing takes the partition for empty until it is given up.
# test: quick
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_ENABLED=false
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
kvctl keyspace create lone --mode ap --replicas 1 --partition hash:3 >/dev/null || die "create"
seq 30 | sed 's/.*/k&\tv/' | kvctl --keyspace lone import -q - >/dev/null || die "import"
id=$(kvctl keyspace show lone -o json | jq '.ranges[] | select(.nodes == [3]) | .id')
fails() { # TEXT COMMAND..
    text=$1
    shift
    ! kvctl "$@" >"$T/said" 2>&1 && grep -qF -e "$text" "$T/said"
}
until_ok 10 fails 'has its rows' partition give-up "$id" || die "an intact partition: $(cat "$T/said")"
fails 'not the number' partition give-up "$id" x || die "a bad id: $(cat "$T/said")"

cluster wipe 3 >/dev/null || die "wipe"
until_ok 10 fails "the rows of AP partition $id;" node replace 3 --force || die "replace: $(cat "$T/said")"
cluster start 3 --timeout 1 >/dev/null 2>&1
until_ok 20 fails "partition $id is lost" --keyspace lone dbsize || die "a count: $(cat "$T/said")"
fails "partition $id of keyspace lone" backup create "$T/b" --timeout 1s || die "a backup: $(cat "$T/said")"
until_ok 20 fails "kvctl partition give-up $id" doctor || die "doctor: $(cat "$T/said")"

kvctl partition give-up "$id" >/dev/null || die "give-up"
kvctl ready --timeout 30s 2>"$T/said" || die "after giving up: $(cat "$T/said")"
left=$(kvctl --keyspace lone dbsize -o raw)
[ "$left" -gt 0 ] && [ "$left" -lt 30 ] || die "$left keys are left"
echo "ok: the other partitions keep their $left keys"
