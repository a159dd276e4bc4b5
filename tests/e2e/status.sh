#!/bin/sh
# kvctl status reports a quorum while a leader hands over, and none once a majority is down.
. "$(dirname "$0")/lib.sh"
look() { # sets leader, that of partition 1
    kvctl status -o json >"$T/status.log" || die "no quorum during a handover"
    leader=$(jq '.groups[1].leader' "$T/status.log")
}
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
kvctl fault delay 60ms >/dev/null || die "delay" # the partition has no leader while the votes are on their way
for handover in $(sized 1 '1 2 3'); do
    look
    next=$((leader % 3 + 1))
    for turn in $(seq 0 999); do
        [ $((turn % 100)) -ne 0 ] || kvctl partition lead 1 $next >"$T/lead.log" 2>&1 # the balancer may overrule it
        look
        [ "$leader" != $next ] || break
    done
    expect "the leader after handover $handover" $next "$leader"
done

cluster kill 2 3
kvctl status >"$T/status.log" 2>"$T/status.err"
expect "the exit code without a majority" 6 $?
grep -q 'lack a quorum; next: start the nodes that are down' "$T/status.err" || die "$(cat "$T/status.err")"
