#!/bin/sh
# kvctl leaves out no work because the node that it asks has not heard of a keyspace or a partition.
. "$(dirname "$0")/lib.sh"
on() { # NODE ARGUMENT..
    node=$1
    shift
    "$B/kvctl" --addr "127.0.0.$node:$N" --key "$T/c/client.key" "$@"
}
start_unready() { cluster start "$1" --timeout 1 >/dev/null 2>&1; } # NODE: some partition lacks a quorum
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
cordon 1
kvctl fault partition 1 >/dev/null || die "fault"
exists() { # `create` itself fails, as it waits for all nodes to hear of it
    on 2 keyspace create db1 --partition hash:1 --replicas 2 --timeout 1s
    on 2 --keyspace db1 put exported 1
}
until_ok 30 exists || die "create"
on 1 export "$T/cut.rdb" --db 1 2>"$T/out" || die "export: $(cat "$T/out")"
expect "an export has a database that its first node lacks" 1 "$(grep -ac exported "$T/cut.rdb")"
held=$(on 2 node show 2 -o json | jq '.groups | length')
cluster kill 1 >/dev/null
cluster down >/dev/null

start_unready 1
answers() { on 1 node show 1 >/dev/null 2>&1; }
until_ok 30 answers || die "node 1 does not answer"
on 1 export "$T/two.rdb" --db 2 2>"$T/waiting" &
waiting=$!
started="$started $waiting"
on 1 export "$T/one.rdb" --db 1 --level lease --timeout 1s 2>"$T/out" && die "an export without partition 0 succeeds"
grep -q 'only partition 0 can say whether keyspace db1 exists' "$T/out" || die "export: $(cat "$T/out")"
on 1 export "$T/any.rdb" --db 1 --level any 2>"$T/out" || die "--level any needs partition 0: $(cat "$T/out")"
grep -q 'lacks any function libraries' "$T/out" || die "export: $(cat "$T/out")"

# With node 2 it hears of the keyspace, whose partition has no leader that would announce it.
sleep "$(sized 0 5)" # outlasts the default timeout
start_unready 2
wait "$waiting" || die "an export does not wait for partition 0: $(cat "$T/waiting")"
until_ok 30 has_partitions db1 0 1 || die "node 1 has the partition, or lacks the keyspace"
expect "node replace counts all replicas" "$held" "$(on 1 node replace 2 -o json 2>/dev/null | jq .replicas)"
on 1 clock reset --dry-run --timeout "$(sized 2 5)s" >"$T/out" 2>&1
expect "clock reset passes over no partition" 6 $?
grep -q 'not all partitions were found\|partition 9: .*no leader' "$T/out" || die "clock reset: $(cat "$T/out")"
