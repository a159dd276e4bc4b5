#!/bin/sh
# A BullMQ queue runs on Redis while kvctl migrate follows it into three nodes. The migrator and a node are killed.
# After the cut-over both sides are equal, and the queue goes on in kvd.
# test: soak alone seconds=600
. "$(dirname "$0")/lib.sh"
cp -r tests/apps/* "$T"
(cd "$T" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >npm.log 2>&1) || die "npm ci"
R=$((P + 9))
from=redis://127.0.0.1:$R
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
redis-server --bind 127.0.0.1 --port $R --dir "$T" --save '' --repl-diskless-sync-delay 0 --repl-backlog-size 64mb \
    >"$T/redis.log" &
started="$started $!"
until_ok 30 redis-cli -p $R ping >/dev/null 2>&1 || die "Redis does not start"

queue_start() { # PORT
    rm -f "$T/enough"
    (cd "$T" && KVD_PORT=$1 exec timeout 400 node jobs_failover.js bullmq 127.0.0.1 >>queue.log 2>&1) &
    queue=$!
    started="$started $queue"
}
queue_stop() {
    : >"$T/enough"
    wait "$queue" || die "the queue lost a job"
}
acknowledged() { cat "$T/bullmq.acknowledged" 2>/dev/null | wc -l; }
acknowledged_beyond() { [ "$(acknowledged)" -gt "$1" ]; }
goes_on() { until_ok 60 acknowledged_beyond $(($(acknowledged) + 100)) || die "the queue stands still"; }
migrator_start() {
    : >"$T/lag.log"
    "$B/kvctl" --cluster "$T/c/cluster.json" migrate --from "$from" >"$T/lag.log" 2>>"$T/migrate.log" &
    migrator=$!
    started="$started $migrator"
    until_ok 60 grep -q following "$T/lag.log" || die "the migrator does not follow"
}

queue_start $R
goes_on
migrator_start
goes_on
kill -9 $migrator
migrator_start
cluster kill 2 >/dev/null || die "kill 2"
goes_on
cluster start 2 >/dev/null || die "start 2"
goes_on
queue_stop
kvctl migrate finish --from "$from" || die "finish"
wait $migrator || die "the migrator does not stop cleanly"
# The marks of BullMQ's checks for stalled jobs may expire at different moments, and the sides are equal a moment later.
until_ok 30 kvctl migrate verify --from "$from" || die "the sides differ"
expect "completed jobs" "$(acknowledged)" "$(redis-cli -p "$P" zcard bull:failover:completed)"
queue_start "$P"
goes_on
queue_stop
expect "completed jobs, with those run in kvd" "$(acknowledged)" "$(redis-cli -p "$P" zcard bull:failover:completed)"
