#!/bin/sh
# Compressed rows and strings in pieces come back whole by every way out of a node, and damage in them is never served.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
state=$T/d/state/data.mdb
checkpointed() { [ "$(info kvd_checkpoints)" -gt "$1" ]; }
same_as_expected() { # WHAT JSON_LINES
    jq -r '.key + " " + .value' "$2" | sort | cmp -s - "$T/expected" || die "$1 differs"
    echo "ok: $1"
}

node_start
base64 -w 0 /dev/urandom | head -c 100000 >"$T/random"
{ printf MARKER && seq 500 | sed 's/.*/{"id":&,"name":"somebody"},/' | tr -d '\n' | head -c 3000; } >"$T/short"
seq 30000 | sed 's/.*/{"id":&,"name":"somebody"},/' | tr -d '\n' >"$T/long"
for key in random short long; do cli -x set $key <"$T/$key" >/dev/null; done
before=$(info kvd_checkpoints)
cli bgsave >/dev/null
until_ok 20 checkpointed "$before" || die "no checkpoint"
[ "$(wc -c <"$state")" -lt "$(wc -c <"$T/long")" ] || die "nothing is compressed: $(wc -c <"$state") bytes"
cli append long tail >/dev/null && printf tail >>"$T/long"
for key in long random short; do echo "$key $(cat "$T/$key")"; done >"$T/expected"
ctl export "$T/exported.jsonl" 2>/dev/null || die "export"
same_as_expected "an export" "$T/exported.jsonl"
kill -9 "$pid"
wait "$pid" 2>/dev/null

"$B/kvlog" verify "$T/d" >/dev/null || die "kvlog verify"
"$B/kvlog" salvage "$T/d" >"$T/salvaged.jsonl" 2>/dev/null || die "kvlog salvage"
same_as_expected "what kvlog salvages" "$T/salvaged.jsonl"
"$B/kvlog" backup "$T/d" "$T/backup" >/dev/null 2>&1 || die "kvlog backup"

for text in MARKER '"id":1,"name' "$(head -c 20 "$T/random")"; do
    grep -aboF -- "$text" "$state" | cut -d: -f1 >"$T/places"
    while read -r place; do rot_byte "$state" $((place + 2)); done <"$T/places"
done
"$B/kvlog" verify "$T/d" >/dev/null
expect "kvlog verify finds the damage" 4 $?
"$B/kvlog" salvage "$T/d" >"$T/salvaged.jsonl" 2>"$T/report"
expect "no damaged value is salvaged" "0 3" "$(wc -l <"$T/salvaged.jsonl") $(grep -c 'not what was written' "$T/report")"
timeout 20 "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>"$T/refused.log"
grep -q 'not what was written' "$T/refused.log" || die "kvd does not name the damage"

rm -r "$T/d"
node_start
ctl backup restore "$T/backup" >/dev/null 2>&1 || die "restore"
ctl export "$T/restored.jsonl" 2>/dev/null || die "export"
same_as_expected "kvlog's backup" "$T/restored.jsonl"

ctl keyspace alter default --feed 1h >/dev/null || die "no feed"
has_cursor() { cursor=$(ctl watch --no-wait 2>&1 | sed -n 's/^more: --cursor //p') && [ -n "$cursor" ]; }
until_ok 20 has_cursor || die "no cursor"
cli expire long 1000 >/dev/null && cli setrange long 0 '{' >/dev/null
cli setbit bitmap 60000000 1 >/dev/null && cli append long more >/dev/null && cli rename long renamed >/dev/null
cli -x set whole <"$T/long" >/dev/null && cli append short tail >/dev/null
ctl watch --cursor "$cursor" --no-wait -o json 2>/dev/null | jq -c 'select(.type == "put")' >"$T/puts"
expect "events without a value" "bitmap long long long renamed" \
    "$(jq -r 'select(has("value") or has("value_base64") | not).key' "$T/puts" | sort | xargs)"
jq -c 'select(has("value"))' "$T/puts" >"$T/events"
printf 'short %stail\nwhole %s\n' "$(cat "$T/short")" "$(cat "$T/long")" >"$T/expected"
same_as_expected "what a feed reports" "$T/events"
node_stop
