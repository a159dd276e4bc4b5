#!/bin/sh
# Libraries with their default settings on three nodes (tests/apps): cluster clients also while leaders move, a
# BullMQ queue while each node is killed in turn or its partitions merge, and a Celery worker without a majority.
# `make apps` runs it.
# CELERY_PYTHON names another Python, with a newer Celery, for the last.
# test: soak alone seconds=900 tsan=never
. "$(dirname "$0")/lib.sh"
start_with_partitions 8 # leaders move and partitions merge
export TMPDIR="$T" # a Celery worker that is killed leaves a directory there
cp -r tests/apps/* "$T"
(cd "$T" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >npm.log 2>&1) || die "npm ci"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
export KVD_PORT="$P"
app() { # NAME COMMAND..
    name=$1
    shift
    redis-cli -p "$P" flushall >/dev/null # the applications share names of keys
    (cd "$T" && timeout 150 "$@") || die "$name"
    echo "ok: $name"
}
app redis-py /usr/bin/python3 redis_py_app.py
app Celery /usr/bin/python3 celery_app.py
app RQ /usr/bin/python3 rq_app.py
app ioredis node ioredis_app.js
app node-redis node node_redis_app.js
app BullMQ node bullmq_app.js
app "BullMQ empties long queues" node bullmq_drain.js
app Socket.IO node socket_io_app.js
app "Flask-Limiter and Channels" /usr/bin/python3 keys_in_scripts_app.py
for library in bullmq-tag bullmq bull bee; do
    app "$library under load" node jobs_bench.js $library "127.0.0.1:$P" 1
done
crossed 1
sha=$(redis-cli -p "$P" script load 'return 7')

app "redis-py's cluster client" /usr/bin/python3 cluster_app.py
app "the cluster clients of ioredis and node-redis" node cluster_app.js
seq 100 | sed 's/.*/SET k& 1/' | redis-cli -p "$P" >/dev/null
redis-cli --cluster check "127.0.0.1:$((P + 2))" | grep -q '100 keys in' || die "redis-cli --cluster check"
redis-cli --cluster call "127.0.0.1:$((P + 2))" flushall --cluster-only-masters >/dev/null
expect "redis-cli --cluster call flushall" 0 "$(redis-cli -p "$P" dbsize)"
# Each node keeps a partition. If a client has seen one as a replica, it takes a move to it for a failover.
for node in 1 2 3; do kvctl partition lead $node $node >/dev/null || die "partition lead $node $node"; done
all_are_masters() { [ "$(redis-cli -p $((P + 2)) cluster nodes | grep -c 'master -')" = 3 ]; }
until_ok 20 all_are_masters || die "a node leads nothing"
move_leaders() { # prints "PARTITION NODE" for each success
    for move in $(seq 600); do
        [ ! -e "$T/moved" ] || break
        lead="$((move % 5 + 4)) $((move % 3 + 1))"
        if kvctl partition lead "${lead% *}" "${lead#* }" >/dev/null 2>&1; then echo "$lead"; fi
        if [ $((move % 6)) != 0 ]; then sleep 0.1; else sleep 2; fi # KEYS and FLUSHALL need a quiet second
    done
}
move_leaders >"$T/leaders" &
mover=$!
started="$started $mover"
app "redis-py's cluster client while leaders move" /usr/bin/python3 cluster_app.py moving
app "ioredis and node-redis while leaders move" node cluster_app.js moving
: >"$T/moved"
wait "$mover"
[ "$(sort -u "$T/leaders" | wc -l)" -gt 5 ] || die "none of the five partitions had a second leader"

(cd "$T" && exec timeout 400 node jobs_failover.js bullmq 127.0.0.1 >failover.log 2>&1) &
queue=$!
started="$started $queue"
acknowledged() { cat "$T/bullmq.acknowledged" 2>/dev/null | wc -l; }
acknowledged_beyond() { [ "$(acknowledged)" -gt "$1" ]; }
goes_on() { until_ok 60 acknowledged_beyond $(($(acknowledged) + 50)) || die "the queue stands still $1"; }
goes_on "at the start"
for node in 2 3 1; do # the clients are connected to node 1
    cluster kill $node >/dev/null || die "kill $node"
    [ $node = 1 ] || goes_on "without node $node"
    cluster start $node >/dev/null || die "start $node"
    goes_on "after node $node is back"
done
: >"$T/enough"
wait "$queue" || die "the queue under kills"
tail -n 1 "$T/failover.log"
cluster add >/dev/null || die "add a node"
for node in 1 2 3 4; do
    runs_script() { [ "$(redis-cli -h "127.0.0.$node" -p "$P" evalsha "$sha" 0)" = 7 ]; }
    until_ok 20 runs_script || die "node $node does not know a script that was loaded before it started"
done
echo "ok: EVALSHA after restarts, and on a new node"

cluster wipe all >/dev/null && cluster up --nodes 3 --base-port "$P" >/dev/null || die "a new cluster"
app "BullMQ while its partitions merge" node jobs_bench.js bullmq "127.0.0.1:$P" 30
is_one() { [ "$(kvctl keyspace show default -o json | jq .current_partitions)" = 1 ]; }
until_ok 10 is_one || die "not one partition: $(kvctl keyspace show default)"

outage() { # NAME [busy]: on a new cluster
    cluster wipe all >/dev/null && cluster up --nodes 3 --base-port "$P" >/dev/null || die "a new cluster"
    title=$1 tool="BUILD='$(realpath "$B")' '$PWD/tools/cluster'"
    shift
    app "$title" "${CELERY_PYTHON:-/usr/bin/python3}" celery_outage.py "$@" "$tool kill --dir c 2 3" \
        "$tool start --dir c 2 3"
}
if command -v haproxy >/dev/null; then
    cluster wipe all >/dev/null && cluster up --nodes 3 --base-port "$P" >/dev/null || die "a new cluster"
    BUILD=$B timeout 150 /usr/bin/python3 -B tests/apps/haproxy_app.py "$T" "$P" || die "HAProxy"
    echo "ok: HAProxy's redis-check and httpchk"
else
    echo "skipped: no HAProxy here"
fi
outage "an idle Celery worker without a majority"
outage "a busy one" busy
