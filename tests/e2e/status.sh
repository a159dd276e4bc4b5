#!/bin/sh
# kvctl status reports a quorum while a leader hands over and partitions are made, and none once a majority is
# cut off or down.
. "$(dirname "$0")/lib.sh"
look() { # a busy machine may lose an election, and then status is right to give up after its wait
    read_uptime
    began_ms=$uptime_ms
    kvctl status -o json >"$T/status.log" && return
    [ $? -eq 6 ] || die "status fails, and not for a quorum"
    read_uptime
    [ $((uptime_ms - began_ms)) -ge 990 ] || die "status does not wait for a leader"
}
leader() { jq '.groups[1].leader // 0' "$T/status.log"; } # of partition 1, at the last look
lacks_quorum() { # NEXT_STEP
    kvctl status >"$T/status.log" 2>"$T/status.err"
    [ $? -eq 6 ] && grep "lack a quorum; next: $1" "$T/status.err"
}
reshape() {
    kvctl keyspace create r --partition range || return
    for key in $(sized m 'm n o'); do
        kvctl keyspace split r --at "$key" && kvctl keyspace merge r --at "$key" || return
    done
}
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
kvctl fault delay 60ms >/dev/null || die "delay" # the partition has no leader while the votes are on their way
for handover in $(sized 1 '1 2 3'); do
    look
    next=$(($(leader) % 3 + 1))
    for turn in $(seq 0 999); do
        [ $((turn % 100)) -ne 0 ] || kvctl partition lead 1 $next >"$T/lead.log" 2>&1 # the balancer may overrule it
        look
        [ "$(leader)" != $next ] || break
    done
    expect "the leader after handover $handover" $next "$(leader)"
done

reshape >"$T/reshape.log" 2>&1 &
reshaping=$!
started="$started $reshaping"
for _ in $(seq 1 5000); do
    look
    ! ended $reshaping || break
done
wait $reshaping || die "create, split and merge"
until_ok 10 kvctl status || die "no quorum in a healthy cluster"

kvctl fault partition 1 2 3 >/dev/null || die "partition"
until_ok 10 lacks_quorum "kvctl doctor" || die "a quorum without links"
cluster kill 2 3
lacks_quorum "start the nodes that are down" || die "a quorum of one node: $(cat "$T/status.err")"
