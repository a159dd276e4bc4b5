#!/bin/sh
# A node of cluster.nodes is replaced by a machine with a new key and the old configuration file. A node
# that runs, or whose partitions have no majority without it, is not replaced.
. "$(dirname "$0")/lib.sh"
refused() { # CODE TEXT COMMAND..
    want=$1 text=$2
    shift 2
    "$@" >"$T/out" 2>"$T/err"
    expect "$text" "$want" $?
    grep -qF -- "$text" "$T/err" || die "not told '$text': $(cat "$T/err")"
}
machine="$B/kvd --config $T/c/node-3/kvd.yaml --node-data $T/new --node-key $T/new.key"
start_new() { # OPTION..
    $machine --native-host 127.0.0.9 --resp-host 127.0.0.9 "$@" 2>>"$T/new.log" &
    pid=$!
    started="$started $pid"
    kvctl ready --addr "127.0.0.9:$N" --timeout 60s >/dev/null || die "the new machine is not ready"
}
cluster up --base-port "$P" >/dev/null && kvctl put before kept >/dev/null || die "up"
seed=127.0.0.1:$N
kvctl keyspace create lone --partition hash:3 --replicas 1 >/dev/null || die "a keyspace"

# The node comes back between the token and the join.
cluster kill 3 >/dev/null || die "kill"
# shellcheck disable=SC2086 # a command line
refused 5 'kvctl node replace 3' $machine --join "$seed" --token "$(kvctl --timeout 20s node token -q)"
refused 4 'has no majority without node 3' kvctl --timeout 20s node replace 3
token=$(kvctl --timeout 20s node replace 3 --force -o json | jq -er .token) || die "no token"
cluster start 3 --timeout 60 >/dev/null || die "start"
# shellcheck disable=SC2086
refused 5 'node 3 is running' $machine --native-host 127.0.0.9 --resp-host 127.0.0.9 --join "$seed" --token "$token"
kvctl --timeout 30s keyspace drop lone --yes lone >/dev/null || die "drop"
until_ok 60 settled 1 || die "node 3 does not get its replicas"

cluster kill 3 >/dev/null || die "kill"
start_new --join "$seed" --token "$token"
until_ok 60 settled 1 || die "the new machine does not get its replicas"
"$B/kvd" --config "$T/c/node-3/kvd.yaml" 2>"$T/old.log" &
started="$started $!"
until_ok 20 grep -q 'link-refused.*node 3 was replaced' "$T/old.log" || die "the old machine is not refused"
for _ in 1 2 3; do
    kvctl ready --addr "127.0.0.3:$N" --timeout 500ms 2>/dev/null && die "the old machine is ready"
done

# All files still list the old machine, and it still runs.
kill $pid && wait $pid
cluster kill 1 >/dev/null && cluster kill 2 >/dev/null || die "kill"
"$B/kvd" --config "$T/c/node-1/kvd.yaml" 2>"$T/one.log" &
started="$started $!"
until_ok 20 grep -q 'native-refused.*node 3 was replaced' "$T/one.log" || die "a restarted node forgets the replacement"
kvctl --timeout 1s put before forked 2>/dev/null && die "the old machine votes"
start_new
expect "its address" 127.0.0.9 "$(kvctl --addr "$seed" node list -o json | jq -r 'select(.id == 3).host')"
expect "a key, from node 1 and the new machine" kept "$(kvctl --timeout 20s get before)"
