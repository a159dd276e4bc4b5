#!/bin/sh
# A node notices that its files are copies, and then forms no majority without all its peers, until it is told to.
. "$(dirname "$0")/lib.sh"
data=$T/c/node-1/data
notices() { grep -c directory-copied "$T/c/node-1/log"; }
start_alone() { # NODE: without waiting for it to serve
    "$B/kvd" --config "$T/c/node-$1/kvd.yaml" 2>>"$T/c/node-$1/log" &
    pid=$!
    started="$started $pid"
}
cluster up --nodes 3 --base-port "$P" >/dev/null && kvctl put order 1 >/dev/null || die "up"
[ "$(stat -c %W "$data")" != 0 ] || { echo "skipped: the file system keeps no birth times" && exit 0; }
until_ok 20 test -e "$data/original" || die "no record"

cluster kill 1 >/dev/null && mv "$data" "$T/moved" && mv "$T/moved" "$data" && cluster start 1 >/dev/null || die "mv"
expect "a renamed directory is no copy" 0 "$(notices)"

# A restore in place keeps the inode of each file. The node has made this one anew since.
cluster pause 1 >/dev/null && cp -a "$data" "$T/older" && cluster resume 1 >/dev/null || die "the copy"
cluster down >/dev/null && cp -a "$T/older/original" "$data/" || die "the restore"
start_alone 2
start_alone 1
until_ok 30 grep -q "copy-waits .*for=\"node 3\".*delete $data/original" "$T/c/node-1/log" || die "it does not say why"
until_ok 30 doctor_finds kvctl copy_waits 'systemctl start kvd' || die "doctor says: $(kvctl doctor)"
kvctl get order --timeout 1s >/dev/null 2>&1 && die "the copy and one peer serve"
kill "$pid" && wait "$pid"
start_alone 1
is_still_copy() { [ "$(notices)" = 2 ]; }
until_ok 30 is_still_copy || die "a restart hides the copy"

rm "$data/original" && kill "$pid" && wait "$pid"
start_alone 1
expect "after the override" 1 "$(kvctl get order --timeout 30s)"
