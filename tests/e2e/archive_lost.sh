#!/bin/sh
# A keyspace is lost before the archive has any base, and another one before the archiver has seen it.
# test: soak
. "$(dirname "$0")/lib.sh"
trap 'BUILD=$B tools/cluster kill all --dir "$T/far" >/dev/null 2>&1; (exit $ended_with); cleanup' EXIT
ended_with=1
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
BUILD=$B tools/cluster up --dir "$T/far" --nodes 1 --base-port $((P + 5)) >/dev/null || die "up, the second site"
far() { "$B/kvctl" --cluster "$T/far/cluster.json" "$@"; }
follow() {
    "$B/kvctl" --cluster "$T/c/cluster.json" backup follow "$T/archive" 2>>"$T/follow.log" &
    archiver=$!
    started="$started $archiver"
}
listed() { kvctl backup list "$T/archive" -o json | jq -e "$1"; }
archived() { until_ok 90 listed ".ranges[-1].to >= \"$(date -u +%FT%T.%3NZ)\"" || die "the archive stands still"; }
lose() { # KEYSPACE: creates it with one replica and one key, and kills its node
    kvctl keyspace create "$1" --replicas 1 --partition hash:1 >/dev/null || die "create"
    kvctl put cached 1 --keyspace "$1" >/dev/null || die "put"
    node=$(kvctl keyspace show "$1" -o json | jq '.ranges[0].nodes[0]')
    cluster kill "$node" >/dev/null
    until_ok 30 kvctl put order "after $1" || die "the others take no write"
}
doctor_says() { kvctl doctor | grep "$1"; }

lose cache
follow
archived
expect "the keyspace is listed without a moment" true "$(listed '.behind == [{keyspace: "cache"}]')"
until_ok 20 doctor_says 'keyspace cache is not archived' || die "doctor does not name the keyspace"
far backup restore "$T/archive" --keyspace cache 2>"$T/err"
expect "it cannot be restored" "4 1" "$? $(grep -c 'cache was unavailable' "$T/err")"
far backup restore "$T/archive" >/dev/null 2>"$T/err"
expect "a restore names it" "6 1" "$? $(grep -c 'cache was unavailable' "$T/err")"
expect "and brings the others" "after cache" "$(far get order)"
cluster start "$node" >/dev/null
until_ok 90 listed '(.ranges | length) == 2 and .behind == []' || die "no new base holds the keyspace"
far backup restore "$T/archive" --keyspace cache >/dev/null || die "restore"
expect "the keyspace is archived once it is back" 1 "$(far get cached --keyspace cache)"

kill "$archiver"
kvctl keyspace drop cache --yes cache --force --timeout 3s >/dev/null 2>&1
lose fresh
follow
archived
expect "a new keyspace lags" true "$(listed '.behind | length == 1 and .[0].keyspace == "fresh" and .[0].to != null')"
cluster start "$node" >/dev/null
until_ok 90 listed '.behind == []' || die "the new keyspace does not catch up"
archived
expect "and leaves no gap" true "$(listed '(.ranges | length) == 2')"
far backup restore "$T/archive" --keyspace fresh >/dev/null || die "restore"
expect "its key is archived" 1 "$(far get cached --keyspace fresh)"
ended_with=0
