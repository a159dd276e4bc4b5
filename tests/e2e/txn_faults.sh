#!/bin/sh
# A node is killed or paused at each step of a transfer across partitions. Each transfer takes effect once, and no lock
# stays. A salvage holds a transfer that was acknowledged and not yet resolved.
# test: soak
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_ENABLED=false
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
kvctl keyspace create bank --partition range:h,p >/dev/null || die "create"
bank() { kvctl --keyspace bank --timeout 30s "$@"; }
transfer() { printf 'incr a -2\nincr k 1\nincr z 1\n' | bank txn "$@"; }
balances() { printf 'get a\nget k\nget z\n' | bank txn | xargs; }
is_unlocked() { open=$(bank txn list -o json) && [ -z "$open" ]; }
commits_by_votes() {
    count=$((count + 1))
    [ "$(transfer --via 1 --receipt -o json | jq -c '.receipt.phases_us | keys')" = '["prepare"]' ]
}
slow_down() { # Each message then takes 30 ms, so the steps of a transfer are spread over about 300 ms.
    kvctl fault delay 30ms --ttl 1m >/dev/null || die "delay"
    until_ok 20 commits_by_votes || die "no transfer commits by votes"
    until_ok 5 is_unlocked || die "a lock is left without any fault"
}

count=0
for moment in $(sized '0.07 0.17' '0.02 0.05 0.08 0.11 0.14 0.17 0.2 0.26 0.32'); do
    for fault in 'kill 1' 'kill 2' 'pause 1'; do # Node 1 is the home.
        victim=${fault#* }
        slow_down
        count=$((count + 1))
        transfer --via 1 --idempotency-key "transfer$count" >/dev/null 2>&1 &
        client=$!
        started="$started $client"
        sleep "$moment"
        if [ "$fault" = 'pause 1' ]; then
            kill -STOP "$(cat "$T/c/node-1/pid")"
            sleep 2.5 # Recovery ends the transfer meanwhile.
            cluster resume 1 >/dev/null || die "resume"
        else
            kill -KILL "$(cat "$T/c/node-$victim/pid")"
            cluster kill "$victim" >/dev/null
            cluster start "$victim" >/dev/null || die "start"
        fi
        kvctl fault clear >/dev/null
        wait "$client"
        until_ok 5 is_unlocked || die "$fault after $moment s leaves a lock: $open"
        transfer --idempotency-key "transfer$count" >/dev/null || die "the retry"
        expect "$fault after $moment s" "$((-2 * count)) $count $count" "$(balances)"
    done
done

slow_down
until_ok 20 commits_by_votes || die "no transfer commits by votes"
for node in 1 2 3; do kill -KILL "$(cat "$T/c/node-$node/pid")"; done
cluster kill all >/dev/null
for node in 1 2 3; do mv "$T/c/node-$node/data" "$T/dead$node"; done
rm -rf "$T/c"
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
kvctl backup rebuild "$T/dead1" "$T/dead2" "$T/dead3" "$T/backup" --force >/dev/null 2>"$T/why" ||
    die "rebuild: $(cat "$T/why")"
expect "the salvage" "$((-2 * count)) $count $count" "$(balances)"
