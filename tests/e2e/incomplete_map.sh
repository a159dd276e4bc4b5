#!/bin/sh
# kvctl leaves out no work because the node that it asks has not heard of a keyspace or a partition.
. "$(dirname "$0")/lib.sh"
on_1() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/c/client.key" "$@"; }
start_unready() { cluster start "$1" --timeout 1 >/dev/null 2>&1; } # NODE: some partition lacks a quorum
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
cordon 1
cluster kill 1 >/dev/null
kvctl keyspace create db1 --partition hash:1 --replicas 2 --timeout 30s >/dev/null || die "create"
held=$(kvctl node show 2 -o json | jq '.groups | length')
cluster down >/dev/null

start_unready 1
answers() { on_1 node show 1 >/dev/null 2>&1; }
until_ok 30 answers || die "node 1 does not answer"
on_1 export "$T/one.rdb" --db 1 --timeout 1s 2>"$T/out"
expect "an export that cannot tell whether a database exists" 6 $?
on_1 export "$T/any.rdb" --db 1 --level any 2>"$T/out" || die "--level any needs partition 0: $(cat "$T/out")"

# With node 2 it hears of the keyspace, whose partition has no leader that would announce it.
start_unready 2
until_ok 30 has_partitions db1 0 1 || die "node 1 has the partition, or lacks the keyspace"
expect "node replace counts all replicas" "$held" "$(on_1 node replace 2 -o json 2>/dev/null | jq .replicas)"
on_1 clock reset --dry-run --timeout 2s >"$T/out" 2>&1
expect "clock reset passes over no partition" 6 $?
