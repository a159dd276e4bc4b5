#!/bin/sh
# Strings beyond one log entry cross between nodes, and come back whole from a snapshot, the archive and kvlog.
# test: soak
. "$(dirname "$0")/lib.sh"
at() { # NODE DATABASE WORD..
    asked=$1 database=$2
    shift 2
    redis-cli -h "127.0.0.$asked" -p "$P" -n "$database" "$@"
}
content() { # NODE DATABASE
    { at "$1" "$2" get blob && at "$1" "$2" get copy && at "$1" "$2" bitpos filter 1 && at "$1" "$2" strlen filter; } |
        sha256sum
}
is_archived() { kvctl backup restore "$T/archive" --keyspace db1 --as db2 --force >"$T/restore.log" 2>&1 &&
    [ "$(content 1 2)" = "$wanted" ]; }

cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
kvctl keyspace create db1 --partition hash:3 --replicas 1 >/dev/null || die "no keyspace"
"$B/kvctl" --cluster "$T/c/cluster.json" backup follow "$T/archive" >"$T/follow.log" 2>&1 &
started="$started $!"
until_ok 60 kvctl backup list "$T/archive" || die "no archive"

head -c 30000000 /dev/urandom >"$T/blob"
for node in 1 2 3; do expect "SET at node $node" OK "$(at $node 1 -x set blob <"$T/blob")"; done
expect "COPY" 1 "$(at 2 1 copy blob copy)"
expect "SETBIT" 0 "$(at 3 1 setbit filter 4294967295 1)"
wanted=$({ cat "$T/blob" && echo && cat "$T/blob" && printf '\n4294967295\n536870912\n'; } | sha256sum)
for node in 1 2 3; do expect "GET at node $node" "$wanted" "$(content $node 1)"; done
until_ok 120 is_archived || die "the archive lacks them: $(cat "$T/restore.log")"

kvctl keyspace alter db1 --replicas 3 --timeout 120s >/dev/null || die "no further replicas"
grep -q 'snapshot' "$T"/c/node-*/log || die "no snapshot was sent"
for node in 1 2 3; do
    cluster kill $node >/dev/null
    has_content() { [ "$(content $((node % 3 + 1)) 1)" = "$wanted" ]; }
    until_ok 60 has_content || die "they differ without node $node"
    cluster start $node >/dev/null || die "node $node does not start"
done

cluster kill 3 >/dev/null
"$B/kvlog" backup "$T/c/node-3/data" "$T/salvaged" >"$T/kvlog.log" 2>&1 # it doubts the last entries
grep -q ' 3 keys saved' "$T/kvlog.log" || die "kvlog backup: $(cat "$T/kvlog.log")"
cluster start 3 >/dev/null || die "node 3 does not start"
kvctl backup restore "$T/salvaged" --keyspace db1 --as db3 >/dev/null || die "kvlog's backup does not restore"
expect "what kvlog has saved" "$wanted" "$(content 1 3)"
