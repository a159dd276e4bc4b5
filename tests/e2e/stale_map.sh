#!/bin/sh
# A node that is cut off denies no keyspace that was made meanwhile, and claims no slots that the others serve.
. "$(dirname "$0")/lib.sh"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
on() { # NODE ARGUMENT..
    node=$1
    shift
    "$B/kvctl" --addr "127.0.0.$node:$((P + 1))" --key "$T/c/client.key" "$@"
}
lists_no_slots() { [ "$(redis-cli -h 127.0.0.3 -p $((P + 2)) cluster slots 2>&1)" = '' ]; }
kvctl fault partition 3 >/dev/null || die "fault"
until_ok 30 lists_no_slots || die "the cut-off node claims slots"
exists() { # `create` itself fails, as it waits for all nodes to hear of it
    on 1 keyspace create fresh --mode ap --replicas 2 --timeout 1s
    on 1 keyspace list | grep -q fresh
}
until_ok 30 exists || die "create"
on 3 --keyspace fresh explain get a 2>"$T/said"
expect "explain without partition 0" 6 $?
on 3 repair fresh 2>"$T/said"
expect "repair without partition 0" 6 $?
on 3 --keyspace absent explain get a 2>"$T/said"
expect "a keyspace that does not exist" 3 $?
echo "ok: a cut-off node denies nothing and claims nothing"
