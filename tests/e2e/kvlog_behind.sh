#!/bin/sh
# kvlog on a node whose checkpoints hung while merges were given up or made and partitions split, all under writes.
# test: soak
. "$(dirname "$0")/lib.sh"
t() { kvctl --keyspace t "$@"; }
must() { "$@" >"$T/out" 2>&1 || die "$*: $(cat "$T/out")"; }
data() { echo "$T/c/node-$1/data"; }
rows() { jq -r '"\(.key)=\(.value)"' | xargs; }
has_all() { # NODE
    for key in a n z; do
        latest=$(t get $key) && [ "$(t get $key --level any --via "$1")" = "$latest" ] || return 1
    done
}
start_with_library() { # NODE
    start_with_disk_faults "$1" "$T/fault-$1" || die "node $1 does not start with the library"
}
hang() { echo 'hang all data.mdb' >"$T/fault-$1"; }
mend() { rm -f "$T/fault-$1"; }
last_job() { kvctl job list -o json | jq -s 'map(.id) | max'; }
freezes() { grep -c ' frozen group=' "$T/c/node-3/log"; }
freezes_beyond() { [ "$(freezes)" -gt "$1" ]; }
has_begun() { kvctl job show "$(last_job)" -o json | jq -e '.state == "running"' >/dev/null; }
# OTHER holds the rehearsal of the merge up until NODE has passed it and hangs. So NODE does not checkpoint the FREEZE.
freeze_with_hung() { # NODE OTHER KEY
    hang "$2" && mend "$1"
    before=$(freezes)
    must kvctl keyspace merge t --at "$3" --no-wait
    until_ok 20 has_begun || die "the merge is not rehearsed"
    sleep 0.3
    hang "$1" && mend "$2"
    until_ok 60 freezes_beyond "$before" || die "the merge does not begin"
}
# Node 2 holds the merge up until node 3 hangs. That fails if node 3 has not checkpointed the FREEZE by then.
merge_behind_checkpoint() { # KEY
    freeze_with_hung 2 3 "$1"
    sleep 0.3
    hang 3 && mend 2
    until_ok 10 grep -q ' absorbed group=' "$T/c/node-3/log" && return
    must kvctl job cancel "$(last_job)"
    return 1
}

export KVD_COORDINATOR_ENABLED=false KVD_RESP_DEADLINE=60s # which bounds a freeze
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
for node in 2 3; do cluster kill $node >/dev/null && start_with_library $node; done
must kvctl keyspace create t --partition range:k
right=$(kvctl keyspace show t -o json | jq '.ranges[1].id')
for id in 0 $(kvctl keyspace show t -o json | jq '.ranges[].id'); do must kvctl partition lead "$id" 1; done
must kvctl ready --timeout 30s

# The writer waits for no reply, so some writes are proposed while the FREEZE is on its way.
must kvctl fault delay 40ms
{
    printf 'SELECT t\r\n'
    for _ in $(seq 6000); do
        [ ! -e "$T/frozen" ] || break
        printf 'INCR z\r\n' && sleep 0.01
    done
} | timeout 120 nc -N 127.0.0.1 "$P" >/dev/null &
load=$!
started="$started $load"
until_ok 20 t get z || die "no writes"
freeze_with_hung 3 2 k
: >"$T/frozen"
must kvctl fault clear
must kvctl job cancel "$(last_job)"
until_ok 60 grep -q " unfrozen group=$right " "$T/c/node-3/log" || die "the merge is not given up"
wait "$load"
until_ok 30 kvctl keyspace split t --at s || die "no split"
for key in a n z; do must t incr $key; done
want=$(t export - --format jsonl -q | rows)
until_ok 20 has_all 3 || die "node 3 lags"
cluster kill 3 >/dev/null
"$B/kvlog" dump "$(data 3)" "$right" | grep ' entry ' | sed -n '/ FREEZE /,/ UNFREEZE /p' | grep -q INCR ||
    die "no write was proposed behind the FREEZE"
"$B/kvlog" salvage "$(data 3)" t >"$T/rows" 2>"$T/err"
expect "writes behind the FREEZE do nothing, and those behind the split count" "0 $want" "$? $(rows <"$T/rows")"

mend 3
start_with_library 3
must kvctl ready --timeout 30s
merge_behind_checkpoint k || merge_behind_checkpoint k || merge_behind_checkpoint k || die "no merge"
until_ok 30 kvctl keyspace split t --at m || die "no split behind the merge"
for key in a l n z; do must t incr $key; done
want=$(t export - --format jsonl -q | rows)
until_ok 20 has_all 3 || die "node 3 lags"
cluster kill 3 >/dev/null
"$B/kvlog" salvage "$(data 3)" t >"$T/rows" 2>"$T/err"
expect "writes behind an ABSORB count, on both sides" "0 $want" "$? $(rows <"$T/rows")"

# kvlog leaves out a split that could have been refused. Node 2 has it in a checkpoint, but lacks the last write.
mend 3
start_with_library 3
must kvctl ready --timeout 30s
hang 3
must kvctl keyspace split t --at "$(printf 'w%.0s' $(seq 140))"
must t incr z
until_ok 20 has_all 2 || die "node 2 lags"
checkpoint_on 2
cluster kill 2 >/dev/null
must "$B/kvlog" backup "$(data 2)" "$T/alone"
until_ok 20 t incr z || die "no write without node 2"
cluster kill 1 3 >/dev/null
"$B/kvlog" backup "$(data 2)" "$(data 3)" "$T/backup" 2>"$T/err"
expect "a write that only node 3 has in its log is reported as lost" 4 $?
grep -q 'node-3.*its mark in the state is missing' "$T/err" || die "the loss is not named: $(cat "$T/err")"

# Until its next checkpoint, a node keeps the rows of a partition that was moved away.
mend 3
cluster start 1 2 >/dev/null || die "start"
start_with_library 3
must kvctl ready --timeout 30s
checkpoint_on 3
hang 3
moved=$(kvctl keyspace show t -o json | jq '.ranges[-1].id')
must kvctl partition move "$moved" 3 0 --timeout 30s
must kvctl partition move "$moved" 2 0 --timeout 30s
must t incr z
checkpoint_on 2
cluster kill all >/dev/null
"$B/kvlog" backup "$(data 3)" "$(data 2)" "$T/stale" 2>"$T/err"
expect "a partition that has left the survivors is reported as lost" 4 $?
kvctl backup verify "$T/stale" 2>&1 | grep -q "partition $moved was moved off" || die "the partition is not named"
must "$B/kvlog" backup "$(data 3)" "$(data 1)" "$T/current"
