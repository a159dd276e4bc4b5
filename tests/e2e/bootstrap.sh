#!/bin/sh
# --bootstrap left in a start script is harmless: a node that has lost its data does not found the cluster again.
. "$(dirname "$0")/lib.sh"
start_with_flag() { # NODE
    "$B/kvd" --config "$T/c/node-$1/kvd.yaml" --bootstrap 2>>"$T/c/node-$1/log" &
    started="$started $!"
    echo $! >"$T/c/node-$1/pid"
}
logs() { grep -q "$2" "$T/c/node-$1/log"; } # NODE TEXT
write_all() { seq 40 | sed "s/.*/SET key& $1/" | redis-cli -h 127.0.0.1 -p "$P" | grep -c '^OK$'; }
writes_succeed() { [ "$(write_all "$1")" = 40 ]; }

# Only nodes 1 and 2 have the writes, and 2 loses them. With node 3 it would be a majority that never saw them.
cluster up --nodes 3 --base-port "$P" >/dev/null && cluster kill 3 >/dev/null || die "up"
until_ok 20 writes_succeed kept || die "the writes"
cluster kill 1 >/dev/null && cluster wipe 2 >/dev/null || die "wipe"
start_with_flag 2
start_with_flag 3
until_ok 20 logs 2 bootstrap-ignored || die "node 2 does not say that it ignores the flag"
kvctl --timeout 1s put key1 forked 2>/dev/null && die "nodes 2 and 3 serve without the acknowledged writes"
start_with_flag 1
kvctl ready --timeout 30s >/dev/null || die "the cluster does not recover: $(kvctl status)"
expect "no acknowledged write is lost" 40 "$(kvctl --timeout 20s export - --prefix key 2>/dev/null | grep -c 'kept$')"

# A wiped majority cannot know better. The node with the data stays apart from it, and says why.
cluster kill 1 >/dev/null && cluster wipe 2 3 >/dev/null || die "wipe"
start_with_flag 2
start_with_flag 3
until_ok 30 "$B/kvctl" --addr "127.0.0.2:$N" --key "$T/c/client.key" put other history ||
    die "no new cluster is founded"
start_with_flag 1
until_ok 20 logs 1 'founded this cluster a second time' || die "node 1 does not refuse the second cluster"
cluster kill 1 >/dev/null || die "kill"
expect "the old data can be salvaged" 40 "$("$B/kvlog" salvage "$T/c/node-1/data" 2>/dev/null | grep -c kept)"
