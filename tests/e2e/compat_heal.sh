#!/bin/sh
# In 841358ff, `node replace` of a dead node put learners on it, which stopped all healing and every drain. Such a
# cluster heals once its other nodes are upgraded: by dead_after at feature level 3, and by a drain at level 2.
# test: compat
. "$(dirname "$0")/lib.sh"
RELEASE=841358ff
. "$(dirname "$0")/lib_release.sh"
export KVD_COORDINATOR_SETTLE=1s
held() { kvctl node list -o json | jq 'select(.id == 4) | .replicas'; }
is_empty() { [ "$(held)" = 0 ]; }
learners() { kvctl node show 1 | jq '[.groups[].replicas[] | select(.node == 4 and .role == "learner")] | length'; }
is_stuck() {
    old_kvctl node replace 4
    [ "$(learners)" -gt 2 ]
}
# One row at a time. Pipelined writes that the release loses in a change of leader can wait until their deadline.
old_import() { old_kvctl import -q - --in-flight 1 "$@"; }
has_started() { [ "$(held)" -gt 4 ]; }

for level in 3 2; do
    export KVD_CLUSTER_FEATURE_LEVEL=$level KVD_COORDINATOR_DEAD_AFTER=10m
    old_cluster up --nodes 4 --base-port "$P" >/dev/null && until_ok 30 has_started || die "up"
    seq 100 | sed 's/.*/row&\tvalue/' | old_import || die "import"
    cluster kill 4 >/dev/null || die "kill"
    until_ok 30 is_stuck || die "the release puts no learners on the dead node"
    if [ $level = 2 ]; then
        old_kvctl node drain 4 --force >/dev/null || die "drain"
    else
        KVD_COORDINATOR_DEAD_AFTER=2s
    fi

    for node in 1 2 3; do replace cluster $node; done
    until_ok 90 is_empty || die "at level $level the dead node keeps $(held) replicas: $(kvctl doctor)"
    until_ok 20 doctor_finds kvctl node_unreachable 'kvctl node remove 4' || die "doctor says: $(kvctl doctor)"
    until_ok 20 kvctl node remove 4 && until_ok 20 kvctl upgrade finalize || die "doctor says: $(kvctl doctor)"
    until_ok 30 kvctl doctor || die "doctor says: $(kvctl doctor)"
    expect "the rows, from level $level" 100 "$(kvctl export - -q --prefix row | wc -l)"
    cluster wipe all >/dev/null || die "wipe"
done

# Its leaders would also rebuild a second node beside the first, which costs the quorum. kvctl does not ask them to.
export KVD_CLUSTER_FEATURE_LEVEL=3 KVD_SNAPSHOT_RATE=1MiB
old_cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
head -c 15000000 /dev/urandom | base64 -w 50000 | cat -n | old_import --timeout 30s || die "import"
is_rebuilding() { kvctl node show 1 | jq -e 'any(.groups[].replicas[]; .node == 2 and .role == "learner")'; }
kvctl node replace 2 >/dev/null 2>&1
until_ok 10 is_rebuilding || die "node 2 is not rebuilt"
kvctl node replace 3 >"$T/out" 2>&1
grep -q 'would not wait for it' "$T/out" || die "a second node is rebuilt: $(cat "$T/out")"
