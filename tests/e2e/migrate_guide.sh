#!/bin/sh
# Follows the commands of docs/guide/migration.md from Redis to kvd and back to another Redis, while BullMQ and Celery
# run. Jobs wait in both queues at each move, and every acknowledged job must run. At full size kvd has three nodes, and
# one of them and the migrator are killed in each direction.
# test: seconds=900
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_npm.sh
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
has_npm_modules tests/apps || exit 0
OLD=$((P + 8)) SPARE=$((P + 9)) apps=$PWD/tests/apps jobs=$(sized 20 200)
cluster up --nodes "$(sized 1 3)" --base-port "$P" >/dev/null || die "the cluster does not start"
for port in $OLD $SPARE; do
    redis-server --bind 127.0.0.1 --port "$port" --dir "$T" --save '' --repl-diskless-sync-delay 0 >"$T/redis-$port.log" &
    started="$started $!"
    until_ok 30 redis-cli -p "$port" ping >/dev/null 2>&1 || die "Redis does not start"
done
unset -f kvctl # The commands of the guide find the program, and its cluster, as those of a user do.
PATH=$(cd "$B" && pwd):$PATH
export KVD_CLUSTER="$T/c/cluster.json" NODE_PATH="$node_modules" C_FORCE_ROOT=1

guide() { # HEADING WORDS: prints the command of that section which has the words
    awk -v heading="## $1" -v words="$2" '/^## / { is_in = $0 == heading } /^```/ { is_code = !is_code }
        is_in && is_code && index($0, words) { print; exit }' docs/guide/migration.md |
        sed "s/old-host:6379/127.0.0.1:$OLD/; s/spare-host:6379/127.0.0.1:$SPARE/" | grep . ||
        echo "false # the section has no command with '$2'"
}
follow() { # HEADING WORDS
    line=$(guide "$@")
    (cd "$T" && eval "$line") || die "$line"
}
migrator_start() { # HEADING LOG
    line=$(guide "$1" "$2" | sed 's/ &$//')
    rm -f "$T/$2"
    (cd "$T" && eval "exec $line") &
    migrator=$!
    started="$started $migrator"
    until_ok 90 grep -qs following "$T/$2" || die "the migrator does not follow: $(cat "$T/$2")"
}

queues_start() { # PORT [drain]
    rm -f "$T/enough"
    queues_port=$1
    (cd "$T" && exec node "$apps/moving_bullmq.js" "$@" >>bullmq.log 2>&1) &
    queues=$!
    (cd "$T" && exec /usr/bin/python3 -B "$apps/moving_celery.py" "$1" "${2:-work}" >>celery.log 2>&1) &
    queues="$queues $!"
    started="$started $queues"
}
queues_stop() {
    : >"$T/enough"
    for queue in $queues; do wait "$queue" || die "a queue fails"; done
}
has_no_worker() { redis-cli -p "$queues_port" info clients | grep -q '^blocked_clients:0'; }
has_run() { [ "$(wc -l <"$T/$1.ran")" -ge "$2" ]; } # LIBRARY COUNT
queues_go_on() {
    for library in bullmq celery; do
        until_ok 120 has_run $library $(($(wc -l <"$T/$library.ran") + jobs)) || die "$library stands still"
    done
}
waiting() { grep -cvxFf "$T/$1.ran" "$T/$1.acknowledged"; } # LIBRARY
none_waits() { [ "$(waiting bullmq) $(waiting celery)" = "0 0" ]; }
move() { # FOLLOWING_HEADING LOG FINISHING_HEADING
    migrator_start "$1" "$2"
    queues_go_on
    if ! is_quick; then
        kill -9 $migrator
        migrator_start "$1" "$2"
        cluster kill 2 >/dev/null && queues_go_on && cluster start 2 >/dev/null || die "node 2"
    fi
    follow "$3" verify
    queues_stop
    until_ok 30 has_no_worker || die "a worker that has ended still waits for a job"
    (cd "$T" && /usr/bin/python3 -B "$apps/moving_celery.py" "$queues_port" add) || die "Celery adds no jobs"
    [ "$(waiting bullmq)" -ge 20 ] && [ "$(waiting celery)" -ge 20 ] || die "no jobs wait during the move"
    follow "$3" finish
    wait $migrator || die "the migrator does not stop cleanly: $(cat "$T/$2")"
}

touch "$T/bullmq.ran" "$T/celery.ran"
queues_start $OLD
queues_go_on
follow "Check the old server" "migrate check"
follow "Check the old server" --apply
follow "Follow a live server" repl-backlog-size
move "Follow a live server" in.log "Cut over"

queues_start "$P"
follow "Keep the way back" --feed
move "Keep the way back" back.log "Go back"

queues_start $SPARE drain
until_ok 120 none_waits || die "lost jobs: $(waiting bullmq) of BullMQ, $(waiting celery) of Celery"
queues_stop
completed=$(redis-cli -p $SPARE zcard bull:moving:completed)
expect "BullMQ's record of completed jobs" "$(sort -u "$T/bullmq.ran" | wc -l)" "$completed"
