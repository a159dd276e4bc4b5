#!/bin/sh
# A read for which the node has no memory is refused, and the node goes on.
# test: no-sanitizer
. "$(dirname "$0")/lib.sh"
command -v redis-cli >/dev/null || { echo "skipped: no redis-cli"; exit 0; }
cli() { timeout 20 redis-cli -p "$P" "$@"; }
is_refused() { # COMMAND..
    answer=$(cli "$@" 2>&1 | head -n 1)
    case $answer in *'out of memory'*) echo "ok: $1 is refused" ;; *) die "$1: $answer" ;; esac
    expect "a write after $1" OK "$(cli SET after "$1")"
}

cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
cli SADD set a b c >/dev/null
cli SETRANGE text 3999 x >/dev/null
pid=$(cat "$T/c/node-1/pid")
data_kib=$(awk '/^VmData/ { print $2 }' /proc/"$pid"/status)
prlimit --pid "$pid" --data=$(((data_kib + 40000) * 1024)) || die "prlimit"
is_refused SRANDMEMBER set -4000000
is_refused LCS text text
cluster down >/dev/null || die "down"
