#!/bin/sh
# A node becomes the only owner of a partition after its last checkpoint, which is then damaged. The node is rebuilt,
# and what it sets aside brings that partition back.
. "$(dirname "$0")/lib.sh"
must() { "$@" >"$T/out" 2>&1 || die "$*: $(cat "$T/out")"; }
data=$T/c/node-3/data
rows() { kvctl --keyspace "$1" export - --format jsonl -q | jq -r '"\(.key)=\(.value)"' | sort | xargs; }
printf 'incr %s\n' a b c d e f x y z >"$T/increments"
count() { must kvctl --keyspace "$1" <"$T/increments"; }
are_rebuilt() { # PARTITION..; prints those that are not
    kvctl node show 3 -o json |
        jq -ec '($ARGS.positional - [.groups[] | select(.applied > 0).id]) | ., length == 0' --jsonargs "$@"
}
has_last_write() { [ "$(kvctl --keyspace split get a --level any --via 3)" = 4 ]; }
names_the_gap() {
    kvctl status 2>"$T/err"
    [ $? -eq 6 ] && grep 'keys of keyspace split are in none' "$T/err"
}

export KVD_COORDINATOR_ENABLED=false
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
cluster kill 3 >/dev/null
start_with_disk_faults 3 "$T/fault" || die "node 3 does not start with the library"
seq 1000 | sed 's/.*/filler&\tvalue/' | kvctl import - --format tsv -q >/dev/null || die "import"
must kvctl keyspace create split --partition range
count split
must kvctl keyspace create ap --mode ap --partition range
must kvctl --keyspace ap put ap-row 1 --write-quorum all
checkpoint_on 3
echo 'hang all data.mdb' >"$T/fault"

count split
must kvctl keyspace split split --at m
until_ok 10 has_partitions split 2 1 2 3 || die "not every node hears of the split"
child=$(kvctl keyspace show split -o json | jq '.ranges[1].id')
for node in 1 2; do must kvctl partition move "$child" $node 0 --timeout 30s; done
count split
cluster kill all >/dev/null

cp -r "$data" "$T/intact"
at=$("$B/kvlog" pages "$data" | grep -m 1 ' data leaf, .*filler' | cut -d ' ' -f 1)
rot_byte "$data/state/data.mdb" $((${at##*:} + 3)) # the page's own number
echo 'write enospc state/log-' >"$T/fault"
start_with_disk_faults 3 "$T/fault" 1 2>/dev/null
until_ok 20 grep 'cannot be set aside.*full' "$T/c/node-3/log" || die "node 3 starts without a copy of its log"
cluster kill 3 >/dev/null 2>&1
expect "a failed copy leaves nothing" "data.mdb lock.mdb suspect" "$(cd "$data"/state && echo *)"
cluster start all >/dev/null || die "no start after the damage"
grep -q state-damaged "$T/c/node-3/log" || die "the damage is not found"
# shellcheck disable=SC2046 # a list; the ids up to 8 are reserved for `default`
until_ok 60 are_rebuilt $(seq 0 "$FIRST_PARTITIONS") $(seq 9 $((child - 1))) || die "a partition is not rebuilt"
doctor_finds kvctl state_damaged "kvlog verify $data/state.damaged" || die "doctor: $(kvctl doctor)"
! doctor_finds kvctl state_damaged "rm -r" || die "doctor offers to delete the last copy: $(kvctl doctor)"
until_ok 20 names_the_gap || die "status: $(kvctl status 2>&1)"

must kvctl --keyspace split incr a
until_ok 20 kvctl repair ap || die "the AP keyspace does not heal"
until_ok 20 has_last_write || die "node 3 lags"
cluster kill 3 >/dev/null
"$B/kvlog" backup "$data" "$T/without" 2>&1 | grep -q 'state.damaged was not read' || die "kvlog does not point to it"
"$B/kvlog" backup "$data/state.damaged" "$T/alone" 2>/dev/null
expect "only the partition that has other members is outdated there" 1 \
    "$(kvctl backup verify "$T/alone" 2>&1 | grep -c 'keyspace split: partition .* was set aside')"
"$B/kvlog" backup "$data/state.damaged" "$T/intact" "$T/tie" 2>/dev/null
expect "of equal replicas the intact one counts" 1000 "$(grep -raoh filler "$T/tie" | wc -l)"
"$B/kvlog" backup "$data" "$data/state.damaged" "$T/backup" 2>"$T/kvlog.log"
expect "kvlog reports the damaged page" 4 $?
expect "the AP rows of both are saved" 2 "$(grep -rl ap-row "$T/backup" | wc -l)"
kvctl backup verify "$T/backup" 2>&1 | grep -q 'keyspace ap may have keys that were deleted' || die "no warning"
cluster start 3 >/dev/null || die "start 3"
must kvctl keyspace drop split --yes split --force
must kvctl backup restore "$T/backup" --keyspace split
expect "every write is back" "a=4 b=3 c=3 d=3 e=3 f=3 x=3 y=3 z=3" "$(rows split)"
until_ok 20 doctor_finds kvctl state_damaged "rm -r $data/state.damaged" || die "doctor: $(kvctl doctor)"

cluster kill 3 >/dev/null
kept=$(cat "$data"/state.damaged/log-* | cksum)
mv "$data/state" "$data/state.empty" && mv "$data/state.damaged" "$data/state"
cluster start 3 >/dev/null || die "no start with the damaged state taken back"
expect "it is set aside again with its own log" "$kept" "$(cat "$data"/state.damaged/log-* | cksum)"
