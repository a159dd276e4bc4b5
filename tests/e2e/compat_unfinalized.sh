#!/bin/sh
# An empty node of this build meets a cluster of the last release that is not finalized: as a member that lost its disk,
# and by joining. It stays out and says why, and the cluster keeps its level and with it the rollback.
# Nor does a majority of empty nodes found a second cluster beside it.
# test: compat
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib_release.sh"
levels() { # NODE..: level and floor of each
    for node; do old_kvctl node show "$node" -o json; done | jq -r '"\(.feature_level) \(.feature_floor)"' | sort -u
}
says_why() { grep 'below feature level 6' "$1" | grep -q 'kvctl upgrade finalize'; } # FILE
is_unchanged() { # WHEN NODE..
    when=$1
    shift
    old_kvctl put key "$when" >/dev/null || die "$when: the cluster takes no write"
    expect "$when: level and floor" '5 5' "$(levels "$@")"
}
KVD_CLUSTER_FEATURE_LEVEL=5 old_cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
is_unchanged "at first" 1 2 3
kvctl put key new 2>"$T/err" && die "this kvctl writes to a cluster below its oldest level"
grep -q 'never finalized' "$T/err" || die "this kvctl does not say why it refuses: $(cat "$T/err")"

cluster wipe 3 >/dev/null || die "wipe"
for options in '' '--cluster-upgrade-data true' --bootstrap; do
    # shellcheck disable=SC2086 # words
    "$B/kvd" --config "$T/c/node-3/kvd.yaml" $options 2>"$T/wiped.log" &
    empty=$!
    started="$started $empty"
    until_ok 120 says_why "$T/wiped.log" || die "the wiped member does not say why it stays out"
    "$B/kvctl" --addr "127.0.0.3:$N" --key "$T/c/client.key" ready --timeout 3s 2>/dev/null &&
        die "the wiped member serves"
    is_unchanged "beside a wiped member${options:+ with $options}" 1 2
    kill -TERM $empty && wait $empty || die "the wiped member does not stop"
    expect "replicas that it has stored" '' "$("$B/kvlog" dump "$T/c/node-3/data" | grep ' group ')"
done
old_cluster start 3 >/dev/null || die "the release does not take the directory that this build has left"
is_unchanged "with the member back" 1 2 3

# The tokens of such a cluster have no fingerprints, so this build does not send them.
token=$(old_kvctl node token -q -o raw) || die "token"
timeout 120 "$B/kvd" --node-data "$T/joining" --join "127.0.0.1:$N" --token "$token" --native-host 127.0.0.4 \
    --native-port "$N" --resp-host 127.0.0.4 --resp-port "$P" 2>"$T/joining.log"
case $? in 0 | 124) die "the joining node has not given up" ;; esac
says_why "$T/joining.log" || die "the joining node does not say why it stays out"
is_unchanged "beside a joining node" 1 2 3
expect "replicas that it has stored" '' "$("$B/kvlog" dump "$T/joining" | grep ' group ')"

old_cluster kill all >/dev/null && old_cluster start all >/dev/null || die "restart"
is_unchanged "after a restart" 1 2 3

cluster wipe 2 >/dev/null && cluster wipe 3 >/dev/null || die "wipe"
for node in 2 3; do
    "$B/kvd" --config "$T/c/node-$node/kvd.yaml" --bootstrap 2>"$T/empty-$node.log" &
    started="$started $!"
done
for node in 2 3; do
    until_ok 120 says_why "$T/empty-$node.log" || die "empty node $node does not say why it stays out"
done
"$B/kvctl" --addr "127.0.0.2:$N" --key "$T/c/client.key" put key new --timeout 3s 2>/dev/null &&
    die "the empty nodes have founded a second cluster"
echo "ok: a majority of empty nodes stays out"
