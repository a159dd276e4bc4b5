#!/bin/sh
# Two sites: what a standby mirrors and refuses, a switchover and back, a drill, a forced promotion and failing back.
# test: soak seconds=600
. "$(dirname "$0")/lib.sh"
trap 'BUILD=$B tools/cluster kill all --dir "$T/far" >/dev/null 2>&1; (exit $ended_with); cleanup' EXIT
ended_with=1
near=$P
cluster up --nodes "${nodes:-3}" --base-port "$near" >/dev/null || die "up"
rm -f "$port_lock" && reserve_ports # ten more
BUILD=$B tools/cluster up --dir "$T/far" --nodes "${nodes:-3}" --base-port "$P" >/dev/null || die "up, the second site"
/usr/bin/python3 -B tests/e2e/standby.py "$B" "$T" "${story:-roles}" || die "standby.py"
ended_with=0
