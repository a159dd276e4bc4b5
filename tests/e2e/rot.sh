#!/bin/sh
# Flipped bits under real nodes: in the log, in a value of the state, in an inner page of the state, while
# the node is down and while it runs. Each time the replica says where, neither votes nor serves, and is
# rebuilt from its peers under a new id by itself; no wrong value is ever read and nothing is lost.
# test: quick
. "$(dirname "$0")/lib.sh"
ASAN_OPTIONS=$ASAN_OPTIONS:handle_segv=0 # the test sends a node SIGSEGV
rows=${ROWS:-6000} groups=$((FIRST_PARTITIONS + 1))
export KVD_STORAGE_MEMTABLE=1MiB # checkpoints early
data() { echo "$T/c/node-$1/data"; }
log_of() { echo "$T/c/node-$1/log"; }
# The replicas that NODE is a voter with: GROUP ID. What came to be since: successors, under ids that were not there.
replicas() {
    kvctl -o json node show "$1" 2>/dev/null | jq -r --argjson n "$1" '.groups[] | . as $g | .replicas[] | select(.node == $n and .role == "voter") | "\($g.id) \(.id)"'
}
remember() { replicas "$1" >"$T/replicas.$1"; } # NODE
successors() { replicas "$1" | grep -vcxFf "$T/replicas.$1"; } # NODE
rebuilt() { # NODE AT_LEAST
    [ "$(successors "$1")" -ge "$2" ]
}
all_there() { # WHAT
    kvctl --timeout 20s export "$T/out.tsv" --prefix row 2>"$T/export.log" || die "$1: export: $(cat "$T/export.log")"
    sort "$T/out.tsv" | cmp - "$T/rows.tsv" || die "$1: rows are missing or changed"
    echo "ok: $1"
}
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
awk -v n="$rows" 'BEGIN { for (i = 0; i < n; i++) printf "row%06d\tvalue of row %06d, long enough to matter, and then a little longer than that\n", i, i }' >"$T/rows.tsv"
kvctl import "$T/rows.tsv" 2>/dev/null || die "import"
checkpointed() { grep -q "value of row" "$(data 1)/state/data.mdb"; }
until_ok 20 checkpointed || die "no checkpoint"

# The log of node 2, far below its synced end.
remember 2
cluster kill 2 >/dev/null || die "kill 2"
"$B/kvlog" dump "$(data 2)" >"$T/dump" || die "dump"
at=$(grep ' entry .* row' "$T/dump" | sed -n "$((rows / 20))p" | cut -d' ' -f1)
rot_byte "$(data 2)/${at%:*}" $((${at#*:} + 40))
: >"$(log_of 2)"
cluster start 2 >/dev/null || die "node 2 does not come back after damage to its log"
grep -q "damage.*${at%:*} at [0-9]*: " "$(log_of 2)" || die "file and offset are not told"
grep -q 'replica-not-intact' "$(log_of 2)" || die "replicas on a damaged log took part"
until_ok 60 rebuilt 2 1 || die "no successor on node 2"
until_ok 60 settled 2 || die "replicas of node 2 are still being replaced"
cluster kill 1 >/dev/null || die "kill 1" # node 2 is needed for every quorum
all_there "rot in the log: rebuilt under new ids"
cluster start 1 >/dev/null || die "start 1"

# A value in the state of node 3, while it is down.
flip_rows() { # NODE PATTERN: sets a byte to ones in every copy of those rows, of earlier commits too
    state=$(data "$1")/state/data.mdb
    for place in $(LC_ALL=C grep -aboE "value of row $2," "$state" | cut -d: -f1); do
        printf '\377' | dd of="$state" bs=1 seek=$((place + 3)) conv=notrunc 2>/dev/null || die "no rot in $state"
    done
}
row=$(grep -aoE 'value of row 000[0-3][0-9]{2},' "$(data 3)/state/data.mdb" | sort | head -n 1 | tr -dc 0-9)
[ -n "$row" ] || die "no row in the state of node 3"
remember 3
cluster kill 3 >/dev/null || die "kill 3"
flip_rows 3 "$row"
: >"$(log_of 3)"
cluster start 3 >/dev/null || die "node 3 does not come back after damage to a value"
grep -q 'damage.*state/data.mdb: offset [0-9]*: page' "$(log_of 3)" || die "the place is not told"
until_ok 60 rebuilt 3 1 || die "no successor on node 3"
all_there "rot in a value, found at the start"

# The same under a running node, found by whoever reads it. The one that leads most groups will do.
n=$(kvctl -o json status | grep -o '"leader":[0-9]*' | sort | uniq -c | sort -n | tail -n 1 | cut -d: -f2)
: >"$(log_of "$n")"
checkpoint_on "$n" # a row in a memtable would hide the damage
flip_rows "$n" '0004[0-3][0-9]'
grep '^row0004[0-3]' "$T/rows.tsv" >"$T/flipped"
sed 's/^/get /; s/\t.*//' "$T/flipped" | kvctl --timeout 20s >"$T/got" ||
    die "a row cannot be read while its replica is rebuilt"
cut -f 2 "$T/flipped" | diff - "$T/got" || die "a wrong value was served"
grep -q 'replica-corrupt.*not what was written' "$(log_of "$n")" || die "nobody met a rotten value"
replaced() { [ "$(grep -c snapshot-installed "$(log_of "$n")")" -ge "$(grep -c replica-corrupt "$(log_of "$n")")" ]; }
until_ok 60 replaced || die "no successor of a corrupt replica"
all_there "rot in values under a running node"

# An inner page of the same node's state: a child that is another page.
store=$(data "$n")
inner() { "$B/kvlog" pages "$store" | grep -v 'free' | grep " $1 inner, " | head -n 1 | cut -d' ' -f1; }
until_ok 60 settled "$n" || die "replicas of node $n are still being replaced"
remember "$n"
cluster kill "$n" >/dev/null || die "kill $n"
at=$(inner data)
[ -n "$at" ] || die "the state of node $n has no inner page"
offset=${at##*:}
# the number of its second child stands where the second of its offsets says
second=$(od -An -tu2 -j $((offset + 18)) -N 2 "$store/state/data.mdb" | tr -d ' ')
rot_byte "$store/state/data.mdb" $((offset + second))
: >"$(log_of "$n")"
cluster start "$n" >/dev/null || die "node $n does not come back after damage to an inner page"
grep -q "state-damaged.*state/data.mdb: offset [0-9]*: page" "$(log_of "$n")" || die "the place is not told: $(head -n 5 "$(log_of "$n")")"
expect "the damaged file is kept" yes "$([ -s "$store/state.damaged/data.mdb" ] && echo yes)"
rebuilt_all() {
    replicas "$n" >"$T/now" && [ "$(wc -l <"$T/now")" = $groups ] && ! grep -qxFf "$T/replicas.$n" "$T/now"
}
until_ok 60 rebuilt_all || die "node $n has $(successors "$n") of $groups successors"
other=$((n % 3 + 1))
cluster kill $other >/dev/null || die "kill $other" # node n is needed for every quorum
all_there "rot in an inner page: all replicas rebuilt"
cluster start $other >/dev/null || die "start $other"

# A crash, perhaps inside LMDB: the next start reads all of the state, and finds it whole.
kill -SEGV "$(sed -n "s/.*\"id\":$n,\"pid\":\([0-9]*\).*/\1/p" "$T/c/cluster.json")"
crashed() { [ -s "$store/state/suspect" ]; }
until_ok 10 crashed || die "a crash leaves no mark"
until_ok 10 cluster kill "$n"
cluster start "$n" >/dev/null || die "node $n does not come back after a crash"
crashed && die "the mark stays"
echo "ok: a crash marks the state, a walk clears it"

# An inner page under the running node, found by its next checkpoint: LMDB is not to be asked again, so the
# node stops; its next start reads everything, finds the page and begins anew.
mkdir -p "$T/copy/state" || die "copy"
: >"$(log_of "$n")"
sed 's/^row/more/' "$T/rows.tsv" >"$T/more.tsv"
stopped() { cluster status 2>/dev/null | grep -q "^$n *stopped"; }
# A checkpoint that comes between the look and the damage has written another page in its place, and nobody will read this one.
for _ in 1 2 3; do
    cp "$store/state/data.mdb" "$T/copy/state/" || die "copy"
    at=$("$B/kvlog" pages "$T/copy" | grep " data inner, " | head -n 1 | cut -d' ' -f1)
    offset=${at##*:}
    second=$(od -An -tu2 -j $((offset + 18)) -N 2 "$T/copy/state/data.mdb" | tr -d ' ')
    rot_byte "$store/state/data.mdb" $((offset + second + 4)) # far behind the end of the file
    kvctl --timeout 20s import "$T/more.tsv" 2>"$T/import.log" || die "the others do not go on: $(tail -n 1 "$T/import.log")"
    redis-cli -h "127.0.0.$n" -p "$P" bgsave >/dev/null 2>&1 # or it has stopped by now
    ! until_ok 20 stopped || break
done
stopped || die "node $n runs on over a damaged page"
crashed || die "the next start would not know: $(tail -n 3 "$(log_of "$n")")"
: >"$(log_of "$n")"
cluster start "$n" >/dev/null || die "node $n does not come back after LMDB met a damaged page"
grep -q "state-damaged.*state/data.mdb: offset [0-9]*: page" "$(log_of "$n")" || die "the place is not told: $(head -n 5 "$(log_of "$n")")"
cluster kill $other >/dev/null || die "kill $other"
all_there "rot in an inner page under a running node"
cluster start $other >/dev/null || die "start $other"
cluster down >/dev/null || die "down"
