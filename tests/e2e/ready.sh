#!/bin/sh
# `kvctl ready` leaves no trace in a keyspace, and passes at a spent budget or rate limit. A join logs no warning.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
traces() { ctl status -o json | jq -c '[.groups[] | select(.id != 0) | .commit]' && info keyspace_misses; }
is_refused() { cli set small 1 | grep -q OOM; }

node_start --coordinator-settle 100ms
until_ok 20 ctl ready || die "the node does not start"
before=$(traces)
ctl ready || die "ready fails"
expect "no entry in a log, and no read of a key" "$before" "$(traces)"

"$B/kvd" --node-data "$T/second" --native-host 127.0.0.2 --resp-host 127.0.0.2 --resp-port "$P" --native-port "$N" \
    --join "127.0.0.1:$N" --token "$(ctl node token -q)" 2>"$T/second.log" &
started="$started $!"
"$B/kvctl" --addr "127.0.0.2:$N" --key "$T/d/client.key" ready --timeout 20s || die "the second node does not join"
until_ok 20 grep -q snapshot-installed "$T/second.log" || die "the second node gets no replica"
expect "warnings of a join" '' "$(grep -hE ' (warn|error) (peer|raft) ' "$T/kvd.log" "$T/second.log")"

head -c 100000 /dev/urandom | cli -x set blob >/dev/null
ctl keyspace alter default --max-bytes 64KiB >/dev/null || die "the budget"
until_ok 20 is_refused || die "the budget is not spent"
ctl user add monitor read '*' --new-key "$T/monitor.key" >/dev/null || die "user add"
ctl limit set 1/m --keyspace default >/dev/null || die "the rate limit"
for _ in 1 2 3; do
    "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/monitor.key" ready --timeout 10s || die "not ready at the limits"
done
echo "ok: a user that only reads finds the node ready at its limits"
