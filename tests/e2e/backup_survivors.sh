#!/bin/sh
# The only replica of partition 0 among the survivors stopped early. Keyspaces that were created later are saved from
# the other survivor: by name where it keeps the list, and else by id.
# test: soak
. "$(dirname "$0")/lib.sh"
create() { # KEYSPACE OPTION..: with one replica, on node 4, and one key
    kvctl keyspace create "$@" --partition hash:1 --replicas 1 >/dev/null || die "create $1"
    range=$(kvctl keyspace show "$1" -o json | jq '.ranges[0]')
    node=$(echo "$range" | jq '.nodes[0]')
    [ "$node" = 4 ] || kvctl partition move "$(echo "$range" | jq .id)" "$node" 4 --timeout 20s >/dev/null || die "move"
    kvctl put key value --keyspace "$1" >/dev/null || die "put"
}
saved() { # BACKUP: the keyspaces with keys
    cluster kill 4 >/dev/null
    "$B/kvlog" backup "$T/c/node-3/data" "$T/c/node-4/data" "$1" 2>>"$T/kvlog.log"
    jq -r '[.files[].keyspace] | unique | join(" ")' "$1/manifest.json"
}

export KVD_COORDINATOR_ENABLED=false
cluster up --nodes 4 --base-port "$P" >/dev/null || die "the cluster does not start"
cluster kill 3 >/dev/null
kvctl node cordon 3 >/dev/null || die "cordon"
create orders
expect "a later CP keyspace is saved" keyspace-2 "$(saved "$T/first")"
cluster start 4 >/dev/null || die "start"
create carts --mode ap
expect "and a later AP keyspace, with their names" "carts orders" "$(saved "$T/second")"
