#!/bin/sh
# Expired keys leave without being read, and compaction gives their disk back: on request while a client writes,
# and in the long run by itself.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
state_bytes() { find "$T/d" -name data.mdb -printf '%s\n' | awk '{ n += $1 } END { print n }'; }
state_is_over() { [ "$(state_bytes)" -gt "$1" ]; }
state_is_under() { [ "$(state_bytes)" -lt "$1" ]; }
stores_under() {
    ctl node show 1 | jq -e "[.groups[].bytes | numbers] | length >= $FIRST_PARTITIONS and add < $1"
}

node_start
pipe_sets kept 3000 100
for _ in 1 2 3 4 5 6; do pipe_sets rewritten 1000 2000; done
until_ok 20 stores_under 3000000 || die "overwritten values count towards the size of a partition"

pipe_sets brief 5000 3000 'EX 3600'
cli bgsave >/dev/null
until_ok 30 state_is_over 15000000 || die "no checkpoint"
seq 0 4999 | sed 's/.*/PEXPIRE brief& 200\r/' | cli --pipe >/dev/null || die "PEXPIRE"
until_ok 30 stores_under 3000000 || die "expired keys stay"
expect "DBSIZE" 4000 "$(cli dbsize)"

cli -r 2000 incr counter >"$T/counts" &
counter=$!
started="$started $counter"
ctl node compact -o json >"$T/compacted" || die "node compact"
wait "$counter"
expect "the file shrinks" true "$(jq '.bytes_after < .bytes_before / 2' "$T/compacted")"
state_is_under 10000000 || die "$(state_bytes) bytes stay"
ctl node compact 9 2>/dev/null
expect "an unknown node" 3 $?
kill -9 "$pid"
wait "$pid"
node_start
expect "writes during the compaction" 2000 "$(cli get counter)"
expect "DBSIZE after a crash" 4001 "$(cli dbsize)"

[ "$(sized quick full)" = full ] || exit 0
pipe_sets large 40000 3000
cli bgsave >/dev/null
until_ok 30 state_is_over 100000000 || die "no checkpoint"
cli flushall >/dev/null
until_ok 60 state_is_under 10000000 || die "a file that is mostly free is not compacted"
echo "ok: compacted by itself"
