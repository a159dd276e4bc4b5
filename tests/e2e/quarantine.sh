#!/bin/sh
# A write aborts every node that applies it (tests/shim/fatal_key.c). After the second death the nodes stay up and serve
# the other partitions. The write is voided; a second one is applied by a corrected program.
. "$(dirname "$0")/lib.sh"
[ -e "$B/fatal_key.so" ] || die "no $B/fatal_key.so, run make tests-built"
nodes=${QUARANTINE_NODES:-1}
# shellcheck disable=SC3045 # dash and bash have it
ulimit -c 0
with_bug() {
    env LD_PRELOAD="$(realpath "$B/fatal_key.so")" FATAL_KEY=poison FATAL_FILE="$T/bug" \
        BUILD="$B" tools/cluster "$@" --dir "$T/c"
}
cli() { redis-cli -h 127.0.0.1 -p "$P" "$@" 2>&1; }
quarantined() { kvctl partition quarantine -o json --timeout 1s 2>/dev/null | jq -r "$1"; }
supervise() { # starts the nodes that have died; true once all are quarantined
    for node in $(cluster status 2>/dev/null | awk '$2 == "stopped" { print $1 }'); do
        with_bug start "$node" --timeout 1
    done
    [ "$(quarantined length)" = "$nodes" ]
}
is_refused() { cli get '{a}kept' | grep -q '^QUARANTINED .*kvctl partition quarantine'; }
has() { [ "$(cli get "$1")" = "$2" ]; }
send_fatal_write() { # KEY
    : >"$T/bug"
    cli incr "$1" >/dev/null
    until_ok 60 supervise || die "the nodes keep dying"
    partition=$(quarantined '.[0].partition') index=$(quarantined '.[0].index')
}

with_bug up --nodes "$nodes" --base-port "$P" >/dev/null || die "up"
neighbour=default # a keyspace in which {b} has another partition than {a} of `default`
if has_one_partition; then neighbour=other && kvctl keyspace create other >/dev/null || die "keyspace create"; fi
expect "a write before" OK "$(cli set '{a}kept' 1)"
send_fatal_write '{a}poison'
expect "all stopped at one entry" "INCR 2 crashed possible $index" \
    "$(quarantined '.[] | "\(.operation) \(.deaths) \(.cause) \(.void) \(.index)"' | sort -u)"
until_ok 20 is_refused || die "the partition answers: $(cli get '{a}kept')"
until_ok 20 kvctl --keyspace $neighbour put '{b}other' 2 || die "another partition is not served"
kvctl get '{a}kept' 2>"$T/err"
expect "kvctl's exit code" 6 $?
grep -q quarantined "$T/err" || die "kvctl says: $(cat "$T/err")"
expect "status tells" "$nodes" "$(kvctl status | grep -c '1 replicas quarantined')"
doctor_finds kvctl quarantined "kvctl partition void $partition $index" || die "doctor says: $(kvctl doctor)"
grep -q "replica-quarantined.* index=$index op=INCR" "$T/c/node-$nodes/log" || die "the log does not tell"

kvctl partition void "$partition" $((index + 1)) 2>/dev/null
expect "another entry is not voided" 3 $?
if [ "$nodes" -gt 1 ]; then
    cluster kill "$nodes" >/dev/null
    kvctl partition void "$partition" "$index" 2>/dev/null
    expect "nothing is voided without a member" 6 $?
    until_ok 20 supervise || die "node $nodes does not come back"
fi
expect "all void it" "$nodes" "$(kvctl partition void "$partition" "$index" | grep -c 'is voided')"
until_ok 20 has '{a}kept' 1 || die "the partition is not back: $(cli get '{a}kept')"

send_fatal_write '{a}poison2'
rm "$T/bug"
# A full pipe holds the command after its first node, while the last one leaves quarantine by other means.
mkfifo "$T/pipe"
exec 4<>"$T/pipe"
dd if=/dev/zero of="$T/pipe" bs=4096 count=1024 oflag=nonblock 2>/dev/null
kvctl partition retry "$partition" >"$T/pipe" 4>&- &
retry=$!
started="$started $retry"
has_begun() { [ "$(quarantined length)" -lt "$nodes" ]; }
until_ok 20 has_begun || die "the retry does not begin"
[ "$nodes" = 1 ] || kvctl partition retry "$partition" "$nodes" >/dev/null 2>&1
exec 5<"$T/pipe" 4>&-
expect "a corrected program applies it" "$nodes" "$(grep -ac 'is applied' <&5)"
wait "$retry" || die "a replica that has left quarantine fails the retry"
kvctl partition retry "$partition" 1 >/dev/null 2>&1 || die "a second retry fails"
until_ok 20 has '{a}poison2' 1 || die "the retried write is missing"
expect "the voided write stays without effect" 0 "$(cli exists '{a}poison')"
expect "no replica is left in quarantine" 0 "$(quarantined length)"
! doctor_finds kvctl quarantined '' || die "doctor says: $(kvctl doctor)"
