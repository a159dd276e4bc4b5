#!/bin/sh
# Change feeds as an operator uses them: kvctl keyspace alter --feed, and kvctl watch through a split, a merge and the
# death of a node.
# test: quick
. "$(dirname "$0")/lib.sh"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
redis() { redis-cli -h 127.0.0.1 -p "$P" "$@"; }
cursor_in() { sed -n 's/^more: --cursor //p' "$1"; }
refused() { # WHAT EXIT TEXT KVCTL_ARGS..
    what=$1 code=$2 text=$3
    shift 3
    kvctl "$@" >/dev/null 2>"$T/refused"
    expect "$what: exit" "$code" $?
    grep -q "$text" "$T/refused" || die "$what: $(cat "$T/refused")"
}

refused "no feed" 4 'has no change feed; next: kvctl keyspace alter' watch
refused "a bare number" 2 'not a duration' keyspace alter default --feed 5
refused "too long" 2 '1s to 365d' keyspace alter default --feed 400d
expect "alter" "the change feed keeps events for 1h" "$(kvctl keyspace alter default --feed 1h)"
expect "show" 3600000 "$(kvctl keyspace show default -o json | jq .feed_ms)"
kvctl watch --no-wait 2>"$T/start" || die "a cursor: $(cat "$T/start")"
start=$(cursor_in "$T/start")
expect "JSON has a cursor without an event" "cursor true" \
    "$(kvctl watch --no-wait -o json 2>/dev/null | jq -j '"\(.type) \(.cursor | length > 0)"')"

printf '%s\n' 'SET {u}a 1' 'SET other x' 'DEL {u}missing' 'SET {u}a 2 NX' 'SET {u}b "\xff\x1b"' 'DEL {u}a' |
    redis >/dev/null
expect "puts and deletes, but not what changed nothing" 'put {u}a 1|put {u}b /xs=|delete {u}a |' \
    "$(kvctl watch --cursor "$start" --prefix '{u}' --no-wait -o json 2>"$T/more" |
        jq -j '"\(.type) \(.key) \(.value // .value_base64 // "")|"')"
start=$(cursor_in "$T/more")
expect_nothing "nothing twice" kvctl watch --cursor "$start" --no-wait

kvctl keyspace create other --partition range:m --feed 10m >/dev/null || die "create"
refused "another keyspace's cursor" 2 'of another keyspace' watch --keyspace other --cursor "$start"
refused "a damaged cursor" 2 'cursor is damaged' watch --cursor "A$start"

rounds=$(sized 40 2000)
"$B/kvctl" --cluster "$T/c/cluster.json" watch --cursor "$start" -o raw >"$T/live" 2>"$T/live.log" &
watcher=$!
started="$started $watcher"
count() {
    awk -v n="$rounds" 'BEGIN { for (i = 0; i < n; i++) for (k = 0; k < 5; k++) print "INCR n" k }' | redis >/dev/null
}
count
kvctl keyspace split default --at n1 >/dev/null || die "split"
count
until_ok 30 kvctl keyspace merge default --at n1 --timeout 30s || die "merge"
cluster kill 3 >/dev/null || die "kill"
count
total=$(redis MGET n0 n1 n2 n3 n4 | awk '{ n += $1 } END { print n }')
has_all() { [ "$(wc -l <"$T/live")" -ge "$total" ]; }
until_ok 30 has_all || die "the watch saw $(wc -l <"$T/live") of $total events"
kill -TERM $watcher
wait $watcher || die "the watch ended with $?"
in_sequence() { awk '$3 != ++seen[$2] { exit 1 } END { print NR }' "$1" || echo "out of sequence"; }
expect "live: no gap and no repeat" "$total" "$(in_sequence "$T/live")"
expect_nothing "its last cursor is at the end" kvctl watch --cursor "$(cursor_in "$T/live.log")" --no-wait

cursor=$start
for _ in 1 2 3 4 5 6 7 8 9 10; do
    kvctl watch --cursor "$cursor" --limit $((total / 9)) --no-wait -o raw >>"$T/pieces" 2>"$T/more" || die "resume"
    cursor=$(cursor_in "$T/more")
done
expect "in pieces: no gap and no repeat" "$total" "$(in_sequence "$T/pieces")"

redis FLUSHDB >/dev/null
expect "a flush covers every slot once" 16384 \
    "$(kvctl watch --cursor "$cursor" --no-wait -o json 2>/dev/null | jq -s 'map(.slots[1] - .slots[0] + 1) | add')"
kvctl keyspace alter default --feed 1s >/dev/null || die "shorten"
is_expired() { kvctl watch --cursor "$start" --no-wait 2>&1 | grep -q 'no longer kept'; }
until_ok 20 is_expired || die "the cursor does not expire"
refused "an old cursor" 4 'next: take a new cursor' watch --cursor "$start"
