#!/bin/sh
# An older copy of node 1 and the lagging node 2 go on without node 3, which has every acknowledged write. Node 3 sets
# those aside before it is rebuilt, doctor says so, and kvlog gets them back.
# test: soak
. "$(dirname "$0")/lib.sh"
data=$T/c/node-3/data
cli() { redis-cli -h 127.0.0.1 -p "$P" "$@"; }
values() { "$B/kvlog" salvage "$@" 2>"$T/salvage.err" | jq -r '"\(.key)=\(.value)"' | grep -v '^order' | sort | xargs; }
orders() { "$B/kvlog" salvage "$@" 2>/dev/null | grep -c order:; }
finds() { kvctl doctor -o json | jq -r '.findings[] | "\(.severity) \(.check) \(.subject)"' | grep -q "$1"; }

cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
kvctl keyspace create named --partition hash:1 >/dev/null && kvctl put both old >/dev/null || die "the first writes"
cluster pause 1 >/dev/null && cp -a "$T/c/node-1/data" "$T/older" && cluster resume 1 >/dev/null || die "the copy"
cluster kill 2 >/dev/null || die "kill 2"
seq 200 | sed 's/.*/order:&\t&/' | kvctl import - -q --timeout 20s >/dev/null || die "import"
for value in 1 2 lost; do kvctl --keyspace named put inner $value --timeout 20s >/dev/null || die "put"; done
expect "a hash" 1 "$(cli hset hash field lost)"
expect "the last write" OK "$(cli set both lost)"
sleep 1 # Node 3 stores its commit indexes.
cluster kill 1 3 >/dev/null && rm -r "$T/c/node-1/data" && mv "$T/older" "$T/c/node-1/data" || die "the restore"
rm -f "$T/c/node-1/data/original" # The node would not recognize a snapshot of its disk either.
cluster start 1 2 >/dev/null && kvctl put later new >/dev/null || die "the other history"
cluster start 3 >/dev/null || die "node 3 does not serve again"

until_ok 20 finds 'critical diverged node 3' || die "doctor says: $(kvctl doctor)"
finds 'rolled_back node 3' && die "doctor blames the intact node"
until_ok 30 settled 3 && kvctl ready --timeout 30s || die "node 3 is not rebuilt"
cluster kill 3 >/dev/null && cluster start 3 >/dev/null || die "the restart"
finds 'critical diverged node 3' || die "the finding does not outlast a restart"
cluster kill 3 >/dev/null

expect "salvage has the lost keys" 200 "$(orders "$data")"
expect "salvage has the present values" 'both=old later=new' "$(values "$data")"
grep -q '1 others had another value' "$T/salvage.err" || die "salvage says: $(cat "$T/salvage.err")"
expect "salvage of a named keyspace" inner=lost "$(values "$data" named)"
expect "--diverged has the lost keys" 200 "$(orders --diverged "$data")"
expect "--diverged has the lost values" both=lost "$(values --diverged "$data")"
expect "--diverged of a named keyspace" inner=lost "$(values --diverged "$data" named)"
"$B/kvlog" backup --diverged "$data" "$T/backup" || die "kvlog backup"
kvctl backup restore "$T/backup" --force --timeout 30s >/dev/null || die "the restore of the backup"
expect "the writes are back" 'lost lost 200' "$(cli hget hash field) $(cli get both) $(cli get order:200)"

for file in "$data"/diverged-*.rows; do rot_byte "$file" $(($(wc -c <"$file") / 2)); done
"$B/kvlog" salvage --diverged "$data" >/dev/null 2>"$T/err"
expect "damaged files are reported" 4 $?
cluster start 3 >/dev/null && rm "$data"/diverged-* || die "the deletion"
is_over() { ! finds diverged; }
until_ok 10 is_over || die "the finding outlasts the files"
