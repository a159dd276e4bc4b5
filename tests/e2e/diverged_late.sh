#!/bin/sh
# As in diverged.sh, but the intact node 3 returns so late that no leader compares its log: its replicas have been moved
# away, or need a snapshot. It sets them aside all the same. Without an older copy, it sets nothing aside.
# test: soak
. "$(dirname "$0")/lib.sh"
export KVD_RAFT_LOG_KEEP=1MiB KVD_COORDINATOR_SETTLE=500ms
start_with_partitions 1
data=$T/c/node-3/data
logs() { grep -q "$1" "$T/c/node-3/log"; }
is_empty() { kvctl node list -o json | jq -se '.[] | select(.id == 3) | .replicas == 0'; }
outrun() {
    redis-benchmark -h 127.0.0.1 -p "$P" -t set -d 100000 -n 1500 -r 20 -c 2 -q >/dev/null || die "the load"
    checkpoint_on 1 && checkpoint_on 2
}
fork_history() {
    cluster up --nodes 3 --base-port "$P" >/dev/null && kvctl put first 1 >/dev/null || die "up"
    cluster pause 1 >/dev/null && cp -a "$T/c/node-1/data" "$T/older" && cluster resume 1 >/dev/null || die "the copy"
    cluster kill 2 >/dev/null || die "kill 2"
    seq 200 | sed 's/.*/order:&\t&/' | kvctl import - -q --timeout 20s >/dev/null || die "import"
    sleep 3 # Node 3 stores the mark of node 1.
    cluster kill 1 3 >/dev/null && rm -r "$T/c/node-1/data" && mv "$T/older" "$T/c/node-1/data" || die "the restore"
    rm -f "$T/c/node-1/data/original" # The node would not recognize a snapshot of its disk either.
    cluster start 1 2 >/dev/null || die "the other history"
}
expect_kept() { # WHAT EVENT
    cluster start 3 >/dev/null && until_ok 30 logs "$2 group=1" || die "$1: no $2"
    until_ok 20 doctor_finds kvctl diverged kvlog || die "$1: doctor says: $(kvctl doctor)"
    cluster kill 3 >/dev/null
    expect "$1" 200 "$("$B/kvlog" salvage --diverged "$data" 2>/dev/null | grep -c order:)"
}

fork_history
outrun
expect_kept "a replica that needs a snapshot is kept" snapshot-installed

cluster start 3 >/dev/null && rm "$data"/diverged-* || die "again"
sleep 3 # Node 3 stores the new mark of node 1, and so no longer suspects an older copy.
cluster kill 3 >/dev/null && : >"$T/c/node-3/log" || die "kill 3"
outrun
cluster start 3 >/dev/null && until_ok 30 logs 'snapshot-installed group=1' || die "no second snapshot"
logs replica-set-aside && die "a replica that only lags is set aside"

cluster wipe all >/dev/null
fork_history
cluster add >/dev/null && kvctl node drain 3 >/dev/null 2>&1 && until_ok 60 is_empty || die "the replicas stay"
expect_kept "a replica that was moved away is kept" replica-leaves
