#!/bin/sh
# A node makes its first malloc_trim() before it has threads: beside another allocator, two first calls can crash it.
# test: quick
. "$(dirname "$0")/lib.sh"
[ -e "$B/first_trim.so" ] || die "no $B/first_trim.so, run make tests-built"
LD_PRELOAD=$(realpath "$B/first_trim.so") FIRST_TRIM_FILE=$T/threads \
    "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>"$T/log" &
started=$!
ctl() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" "$@"; }
until_ok 20 ctl ready || die "the node does not start: $(cat "$T/log")"
ctl put k v >/dev/null || die "put"
until_ok 30 test -s "$T/threads" || die "the node does not trim its heap"
expect "threads at the first trim" 1 "$(cat "$T/threads")"
