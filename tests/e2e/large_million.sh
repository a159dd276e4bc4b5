#!/bin/sh
# Large commands on a million elements of 100 bytes: their results against redis-server, the memory, and no election.
# To run only some of it: large_million.sh NODES KEYSPACE FORMS PART.., as in large_commands.py.
# test: soak alone no-sanitizer seconds=3600
. "$(dirname "$0")/lib.sh"
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
export P MEMORY_MIB=256 KVD_MEMORY=256MiB KVD_LIMIT_OUTPUT=18MiB NODE_PIDS
redis-server --bind 127.0.0.1 --port $((P + 8)) --save '' --dir "$T" >"$T/redis.log" 2>&1 &
started=$!
until_ok 30 redis-cli -p $((P + 8)) ping || die "redis-server does not start"
upsets() { cat "$T"/c/node-?/log | grep -cE 'role=precandidate|link-down|disk-stalled'; }

run() { # NODES KEYSPACE FORMS PART..
    nodes=$1 keyspace=$2
    shift 2
    cluster up --nodes "$nodes" --base-port "$P" >/dev/null || die "the cluster does not start"
    [ "$nodes" = 1 ] || until_ok 30 settled 1 || die "the cluster does not settle"
    kvctl keyspace create ranged --partition range >/dev/null || die "keyspace create"
    kvctl keyspace split ranged --at m >/dev/null || die "split"
    sleep 3 # for the elections of the new partitions
    until_ok 30 led_as_preferred || die "the leaders do not settle"
    NODE_PIDS=$(for pid in "$T"/c/node-?/pid; do cat "$pid" && echo; done)
    before=$(upsets)
    /usr/bin/python3 tests/e2e/large_commands.py "$P" $((P + 8)) "$keyspace" 1000000 100 "$@" ||
        die "$nodes nodes, keyspace $keyspace"
    expect "no election, no link lost and no disk stalled" "$before" "$(upsets)"
    cluster wipe all >/dev/null || die "wipe"
}

if [ $# -gt 0 ]; then
    run "$@"
else
    run 1 default all lists streams hashes sets sorted_sets
    run 1 ranged all lists streams hashes sets sorted_sets
    run 3 default main lists streams hashes sorted_sets
fi
