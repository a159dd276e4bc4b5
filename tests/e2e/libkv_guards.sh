#!/bin/sh
# The pool, the near-cache and the circuit breaker of libkv; the checks are in libkv_guards.c.
. "$(dirname "$0")/lib.sh"
"$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>"$T/kvd.log" &
started=$!
ctl() { "$B/kvctl" --addr 127.0.0.1:"$N" --key "$T/d/client.key" "$@"; }
until_ok 20 ctl ready --timeout 1s || die "no start"
ctl keyspace create cached --partition hash:4 --feed 1m >/dev/null || die "keyspace create"
timeout 120 "$B/libkv_guards" 127.0.0.1:"$N" "$T/d/client.key" "$started" || die "libkv_guards"
