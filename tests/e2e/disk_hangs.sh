#!/bin/sh
# The disk of one node stops answering: the node hands its leaderships over, status says why, and writes through it go
# on. A backup goes on without it. When the disk returns, so do the leaderships.
. "$(dirname "$0")/lib.sh"
start_with_partitions 8 # The leader of an adaptive keyspace would stay on the new master.
led_by_2() { kvctl status -o json | jq '[.groups[] | select(.leader == 2)] | length'; }
leads() { [ "$(led_by_2)" -gt 0 ]; }
write_all() { seq 40 | sed "s/.*/SET key& $1/" | timeout 10 redis-cli -h 127.0.0.2 -p "$P" | grep -c '^OK$'; }
has_handed_over() { # an election can take the leaderships before the node has noticed its disk
    [ "$(write_all poke)" = 40 ] && grep -q disk-stalled "$T/c/node-2/log" && [ "$(led_by_2)" = 0 ]
}

cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
cluster kill 2 >/dev/null || die "kill 2"
start_with_disk_faults 2 "$T/fault" || die "node 2 does not start with the library"
until_ok 30 leads || die "node 2 leads nothing"

echo 'hang all' >"$T/fault"
until_ok 20 has_handed_over
handed_over=$?
kvctl status >"$T/status.log"
doctor_finds kvctl disk_stalled "kvctl node replace 2" # a drain has nowhere to go
diagnosed=$?
stall=$(kvctl status -o json | jq -r '.nodes[] | select(.id == 2) | .disk_stall')
redis-cli -h 127.0.0.2 -p "$P" bgsave >/dev/null # a checkpoint that does not end
kvctl backup create "$T/backup" --timeout 15s >/dev/null 2>"$T/backup.log"
backed_up=$?
rm "$T/fault" # before any check: a node cannot stop while its disk hangs
expect "node 2 hands over, and writes through it succeed" 0 $handed_over
expect "status says why" 1 "$(grep -c '^ *2 .*disk stalled (log)' "$T/status.log")"
expect "also as JSON" log "$stall"
expect "doctor finds it" 0 $diagnosed
[ $backed_up = 0 ] || die "no backup: $(cat "$T/backup.log")"
grep -q 'node 2 is slow' "$T/backup.log" || die "the backup does not name the node: $(cat "$T/backup.log")"

[ "$(sized no yes)" = yes ] || exit 0
# A node that was a candidate when its disk hung may win, and hand over again, while it still counts as stalled.
is_back() { kvctl status >"$T/status.log" && ! grep -q 'disk stalled' "$T/status.log" && leads; }
until_ok 30 is_back || die "node 2 keeps the remark, or gets no leadership back"
expect "writes succeed" 40 "$(write_all end)"
