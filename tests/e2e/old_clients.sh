#!/bin/sh
# The kvctl of 0.3.0 does not know all that a cluster stores, so it is refused a backup at each level, and is told why.
# Its other commands and the libkv of that release still work. Empty nodes found no cluster beside a node of 0.3.0.
# test: soak long seconds=600
. "$(dirname "$0")/lib.sh"
# shellcheck disable=SC2034 # lib_release.sh reads it
release=85d379ed
. "$(dirname "$0")/lib_release.sh"
is_refused() { # WHEN OPTION..
    when=$1
    shift
    old_kvctl backup create "$T/backup" "$@" 2>"$T/err" && die "$when: the old kvctl makes a backup"
    grep 'too old' "$T/err" | grep -q 'next: use kvctl' || die "$when: it is not told why: $(cat "$T/err")"
    kvctl backup verify "$T/backup" >/dev/null 2>&1 && die "$when: it has left a backup that passes for whole"
    rm -rf "$T/backup"
}
check() { # LEVEL RUN
    expect "the level" "$1" "$(kvctl upgrade status -o json | jq .level)"
    is_refused "at level $1"
    is_refused "for one keyspace at level $1" --keyspace default
    old_kvctl put key "level $1" >/dev/null || die "the old kvctl cannot write at level $1"
    expect "the old kvctl reads" "level $1" "$(old_kvctl get key)"
    expect "the old example" "run number $2" "$("$old/example" "127.0.0.1:$N" "$T/c/client.key" | grep ^run)"
    kvctl backup create "$T/new-$1" >/dev/null || die "this kvctl makes no backup at level $1"
}
KVD_CLUSTER_FEATURE_LEVEL=5 cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
check 5 1
until_ok 20 kvctl upgrade finalize || die "finalize"
check 6 2
cluster down >/dev/null || die "down"

rm -rf "$T/c"
unset KVD_CLUSTER_PARTITIONS # 0.3.0 has no such setting.
old_cluster up --nodes 3 --base-port "$P" >/dev/null && old_kvctl put key old >/dev/null || die "a cluster of 0.3.0"
cluster wipe 2 >/dev/null && cluster wipe 3 >/dev/null || die "wipe"
for node in 2 3; do
    "$B/kvd" --config "$T/c/node-$node/kvd.yaml" --bootstrap 2>"$T/empty-$node.log" &
    started="$started $!"
done
for node in 2 3; do
    until_ok 20 grep -q cluster-too-old "$T/empty-$node.log" || die "empty node $node does not say why it stays out"
done
"$B/kvctl" --addr "127.0.0.2:$N" --key "$T/c/client.key" put key new --timeout 5s 2>/dev/null &&
    die "the empty nodes have founded a second cluster"
echo "ok: empty nodes stay out of a cluster of 0.3.0"
