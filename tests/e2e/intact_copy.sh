#!/bin/sh
# kvlog prefers an intact replica to a damaged one, if it must have every acknowledged write.
. "$(dirname "$0")/lib.sh"
must() { "$@" >"$T/out" 2>&1 || die "$*: $(cat "$T/out")"; }
is_logged() { grep -qa "$1" "$T/c/node-$leader"/data/log-*; }
damage_leader() { # COPY
    cp -r "$T/c/node-$leader/data" "$T/$1"
    at=$("$B/kvlog" pages "$T/$1" | grep ' data leaf, .*filler' | sed -n 3p | cut -d ' ' -f 1)
    rot_byte "$T/$1/state/data.mdb" $((${at##*:} + 3)) # the page's own number
}
saved() { # TEXT DIR..
    text=$1
    shift
    rm -rf "$T/backup"
    "$B/kvlog" backup "$@" "$T/backup" 2>"$T/kvlog.log"
    grep -raoh "$text" "$T/backup" | wc -l
}

export KVD_COORDINATOR_ENABLED=false KVD_WORKERS=1 KVD_RAFT_ELECTION=2s # the leader must outlast its followers
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
must kvctl keyspace create one --partition range --timeout 30s
seq 1000 | sed 's/.*/filler&\tvalue/' | kvctl --keyspace one import - --format tsv -q >/dev/null || die "import"
leader=$(kvctl status -o json | jq '.groups | max_by(.id).leader')
second=$((leader % 3 + 1)) third=$(((leader + 1) % 3 + 1))
checkpoint_on "$leader"
cluster kill $third >/dev/null
must kvctl --keyspace one put promised 1
cluster pause $second >/dev/null
printf 'SELECT one\nSET pending 1\n' | redis-cli -h "127.0.0.$leader" -p "$P" >/dev/null 2>&1 &
started="$started $!"
until_ok 10 is_logged pending || die "the leader does not get ahead"
cluster kill all >/dev/null

damage_leader damaged
expect "two intact replicas of three count" 1000 \
    "$(saved filler "$T/damaged" "$T/c/node-$third/data" "$T/c/node-$second/data")"
expect "so does one that is not behind" 1000 "$(saved filler "$T/damaged" "$T/c/node-$leader/data")"
expect "one that may have missed a write does not" 1 "$(saved promised "$T/c/node-$third/data" "$T/damaged")"
