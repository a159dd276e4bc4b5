#!/bin/sh
# More clients than file descriptors: the surplus is refused, while storage and peers keep theirs.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
node_start --limit-connections 1
# The probe of node_start holds the one place until the node has closed its end: ESTABLISHED is 01, CLOSE_WAIT 08.
is_vacant() { ! grep -q ": 0100007F:$(printf %04X "$P") [0-9A-F:]* 0[18] " /proc/net/tcp; }
until_ok 10 is_vacant || die "the node keeps a closed connection"
redis-cli -p "$P" -r 6000 -i 0.01 ping >"$T/pings" &
holder=$!
started="$started $holder"
until_ok 10 grep -q PONG "$T/pings" || die "the one client is not served"
ctl --timeout 1s get k 2>&1 | grep -q 'max number of clients reached' || die "a surplus native client is not told why"
redis-cli -p "$P" ping 2>/dev/null | grep -q PONG && die "a surplus Redis client is served"
kill $holder
has_rejected_both() { [ "$(redis-cli -p "$P" INFO stats | tr -d '\r' | sed -n 's/^rejected_connections://p')" -ge 2 ]; }
until_ok 10 has_rejected_both || die "INFO does not count the refusals"
node_stop

BUILD=$B prlimit --nofile=300 tools/cluster up --dir "$T/c" --base-port "$P" >/dev/null || die "the cluster does not start"
BUILD=$B /usr/bin/python3 tests/e2e/descriptors.py "$P" "$T/c" || die "descriptors.py"
until_ok 10 kvctl put after 1 || die "no client is served once the others have left"
