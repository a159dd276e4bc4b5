#!/bin/sh
# WAIT tells the truth: how many followers hold this connection's last writes, wherever it is connected,
# and it waits for them, no longer than asked.
# test: quick timed
. "$(dirname "$0")/lib.sh"
command -v redis-cli >/dev/null || { echo "skipped: redis-cli is not installed"; exit 0; }
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
say() { redis-cli -h 127.0.0."$1" -p "$P"; } # commands on stdin, one connection
keys() { # SETs over all groups, then WAIT $1 $2
    seq 0 29 | sed 's/.*/SET k& v/'
    echo "WAIT $1 $2"
}
waits() { # WHAT NODE REPLICAS MS WANT MIN MAX: the count, and how long it took at least and at most
    began=$(date +%s%3N)
    expect "$1" "$5" "$(keys "$3" "$4" | say "$2" | tail -n 1)"
    took=$(($(date +%s%3N) - began))
    [ "$took" -ge "$6" ] && { untimed || [ "$took" -le "$7" ]; } || die "$1: took $took ms, not $6 to $7"
}
for i in 1 2 3; do waits "both followers, asked of node $i" $i 2 5000 2 0 5000; done
expect "one partition" 2 "$(printf 'SET one 1\nWAIT 2 5000\n' | say 3 | tail -n 1)"
expect "a command over several partitions" 2 "$(printf 'SET a 1\nSET b 2\nDEL a b c d e f\nWAIT 2 5000\n' | say 2 | tail -n 1)"
expect "nothing written: who is connected" 2 "$(echo 'WAIT 0 0' | say 1)"
# INFO lists as many replicas as WAIT can count, whatever other keyspaces have.
kvctl keyspace create lone --replicas 1 >/dev/null || die "keyspace create"
listed() { printf 'SELECT %s\nINFO replication\n' "$1" | say 1 | tr -d '\r' | sed -n 's/^connected_slaves://p'; }
lists() { [ "$(listed "$1")" = "$2" ]; }
counted() { printf '%s\n' "$@" | say 1 | tail -n 1; }
until_ok 20 lists default 2 || die "INFO lists $(listed default) replicas of three copies"
expect "INFO of one copy" 0 "$(listed lone)"
expect "nothing written to one copy" 0 "$(counted 'SELECT lone' 'WAIT 0 0')"
expect "a write to one copy" 0 "$(counted 'SELECT lone' 'SET a 1' 'WAIT 1 100')"
expect "a transaction on three copies" 2 "$(counted 'MSET a 1 b 2 c 3' 'WAIT 2 5000')"
expect "writes to both" 0 "$(counted 'SELECT lone' 'BLPOP l 0.01' 'SELECT default' 'MSET a 1 b 2 c 3' 'WAIT 1 100')"
kvctl keyspace drop lone --yes lone >/dev/null || die "keyspace drop"
cluster kill 3 >/dev/null || die "kill"
serves() { [ "$(keys 0 1 | say 1 | grep -c OK)" = 30 ]; }
until_ok 10 serves || die "two nodes do not serve"
waits "one follower is gone: the other counts" 1 1 5000 1 0 5000
waits "and the one that is gone is waited for in vain" 2 2 700 1 700 6000
# It comes back while somebody waits.
keys 2 30000 | say 2 >"$T/waited" &
waiter=$!
started="$started $waiter"
cluster start 3 >/dev/null || die "start"
wait $waiter
expect "who comes back is counted" 2 "$(tail -n 1 "$T/waited")"
cluster down >/dev/null || die "down"
