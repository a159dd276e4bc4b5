#!/bin/sh
# Database numbers and protection on a node that misses a change of the catalog, and beside a restore.
. "$(dirname "$0")/lib.sh"
k() { kvctl "$@" --timeout 30s >"$T/said" 2>&1 || die "$*: $(cat "$T/said")"; }
on() { # NODE COMMAND..: the replies on one line
    node=$1
    shift
    printf '%s\n' "$@" | redis-cli -h "127.0.0.$node" -p "$P" 2>&1 | grep . | paste -sd ' ' -
}
via2() { kvctl --addr "127.0.0.2:$N" "$@" 2>&1; }
says() { case $3 in *"$2"*) echo "ok: $1" ;; *) die "$1: want '$2' in '$3'" ;; esac; } # WHAT WANT GOT
shows() { [ "$(via2 keyspace show "$1" -o json | jq ".$2")" = "$3" ]; }                # KEYSPACE MEMBER VALUE
serves() { [ "$(on "$1" "SELECT $2" 'SET served 1')" = 'OK OK' ]; }                    # NODE KEYSPACE

cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
k keyspace create blue --partition hash:1 --database 3
k keyspace create green --partition hash:1
k keyspace create keep --partition hash:1
k keyspace create carts --partition hash:1 --mode ap --sloppy --read-quorum 1 --write-quorum 1 --database 4
k put kept 1 --keyspace keep
sleep 1 # no client has used a number yet, so each node must compare its list with partition 0 by itself

# --- node 1 is cut off ---
cluster partition 1 2,3 >/dev/null || die "partition"
expect "an AP keyspace is served under its number" "OK OK" "$(on 1 'SELECT 4' 'SET cart 1')"
via2 keyspace alter blue --database none --timeout 3s >"$T/said" && die "a number is given up without node 1"
says "nor by a drop" "would go on using the number" "$(via2 keyspace drop blue --yes blue --timeout 3s)"
via2 keyspace alter green --database 3 --timeout 3s >"$T/said"
says "nobody else gets the number" "database 3 " "$(cat "$T/said")"
shows green database null || die "green has a number"
on 2 'SELECT 3' 'SET n 1' >/dev/null
expect "nor does a write create db3" "" "$(via2 keyspace list -o raw | grep db3)"

protects() {
    via2 keyspace alter keep --protect --timeout 1s >/dev/null
    shows keep protected true
}
until_ok 30 protects || die "keep is not protected"
on 1 'SELECT keep' MULTI FLUSHDB EXEC >"$T/multi" &
multi=$!
on 1 'SELECT keep' "EVAL \"redis.call('flushall')\" 0" >"$T/script" &
script=$!
started="$started $multi $script"
sleep 0.3
cluster heal >/dev/null || die "heal"
wait $multi $script
until_ok 30 serves 2 keep || die "keep is not served"
expect "flushes that began on the stale node delete nothing" "OK 1" "$(on 2 'SELECT keep' 'GET kept')"

# --- it is back ---
gives_up() { kvctl keyspace alter blue --database none >/dev/null 2>&1; }
until_ok 30 gives_up || die "blue keeps its number"
k keyspace alter green --database 3
for node in 1 2 3; do until_ok 30 serves $node 3 || die "node $node does not serve database 3"; done
expect "the number has moved on all nodes" "OK 0 OK 1" \
    "$(on 2 'SELECT blue' 'EXISTS served' 'SELECT green' 'EXISTS served')"

# --- an AP keyspace is restored while its clients write ---
k backup create "$T/backup" --keyspace carts
writers=''
for node in 1 2 3; do
    yes 'SET live 1' | head -n 200000 | redis-cli -h "127.0.0.$node" -p "$P" -n 4 >/dev/null 2>&1 &
    writers="$writers $!"
done
started="$started $writers"
for _ in 1 2 3; do k backup restore "$T/backup" --keyspace carts --force; done
# shellcheck disable=SC2086 # a list
kill $writers 2>/dev/null
shows carts database 4 || die "carts has lost its number"
expect "no write has taken the number" "" "$(kvctl keyspace list -o raw | grep db4)"
