#!/bin/sh
# Libraries with their default settings on three nodes (tests/apps), and a BullMQ queue while each node is killed in
# turn. `make apps` runs it.
# test: soak alone seconds=600
. "$(dirname "$0")/lib.sh"
cp tests/apps/* "$T"
(cd "$T" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >npm.log 2>&1) || die "npm ci"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
export KVD_PORT="$P"
app() { # NAME COMMAND..
    name=$1
    shift
    (cd "$T" && timeout 150 "$@") || die "$name"
    echo "ok: $name"
}
app redis-py /usr/bin/python3 redis_py_app.py
app Celery /usr/bin/python3 celery_app.py
app RQ /usr/bin/python3 rq_app.py
app ioredis node ioredis_app.js
app node-redis node node_redis_app.js
app BullMQ node bullmq_app.js

(cd "$T" && exec timeout 400 node bullmq_failover.js >failover.log 2>&1) &
queue=$!
started="$started $queue"
acknowledged() { cat "$T/acknowledged" 2>/dev/null | wc -l; }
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
