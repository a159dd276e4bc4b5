#!/bin/sh
# kvctl node restart never takes two nodes down together, refuses to cost a majority, and tells what its command did.
. "$(dirname "$0")/lib.sh"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
export B T

# The operator's commands. `stop` notes in $T/overlap that another node was being restarted. `restart` returns while
# its node is still down, as systemctl does, and its delays give a wrong second restart the time to show.
cat >"$T/stop" <<'SCRIPT'
#!/bin/sh
: >"$T/down.$1"
for other in "$T"/down.*; do [ "$other" = "$T/down.$1" ] || echo "$1 beside $other" >>"$T/overlap"; done
sleep 0.3
pid=$(cat "$T/c/node-$1/pid")
kill -TERM "$pid" 2>/dev/null
while grep -qs '^State:.[^ZX]' /proc/"$pid"/task/*/status; do sleep 0.1; done
SCRIPT
cat >"$T/restart" <<'SCRIPT'
#!/bin/sh
"$T/stop" "$1"
echo "this line is no JSON"
setsid sh -c 'echo $$ >"$T/c/node-$1/pid"; sleep 0.5; rm "$T/down.$1"; exec "$B/kvd" --config "$T/c/node-$1/kvd.yaml"' \
    sh "$1" </dev/null >>"$T/c/node-$1/log" 2>&1 &
SCRIPT
cat >"$T/hang" <<'SCRIPT'
#!/bin/sh
: >"$T/hanging"
while [ -e "$T/hanging" ]; do sleep 0.2; done
SCRIPT
chmod +x "$T/stop" "$T/restart" "$T/hang"

restart() { kvctl node restart "$@" >"$T/out" 2>"$T/err"; }
ends_with() { # WHAT CODE PATTERN ARGUMENT..: `restart` exits so, and says that
    ends_what=$1 ends_code=$2 ends_pattern=$3
    shift 3
    restart "$@"
    code=$?
    [ $code = "$ends_code" ] && grep -q -- "$ends_pattern" "$T/out" "$T/err" ||
        die "$ends_what: exit $code: $(cat "$T/out" "$T/err")"
    [ ! -e "$T/ran" ] || die "$ends_what: the command has run"
    echo "ok: $ends_what"
}
# A refusal at the timeout names the last thing that it has waited for, so this waits for the line of progress instead.
waits_for() { # WHAT PATTERN ARGUMENT..: `restart` says that it waits for that, and a signal ends it
    waits_what=$1 waits_pattern=$2
    shift 2
    : >"$T/waits"
    "$B/kvctl" --cluster "$T/c/cluster.json" node restart "$@" -- touch "$T/ran" 2>"$T/waits" &
    waiter=$!
    started="$started $waiter"
    until_ok 60 grep -q "waiting: $waits_pattern" "$T/waits" || die "$waits_what: $(cat "$T/waits")"
    kill -TERM $waiter
    wait $waiter 2>/dev/null
    expect "$waits_what" 143 $?
    [ ! -e "$T/ran" ] || die "$waits_what: the command has run"
}
hang() { # ARGUMENT..: starts a restart whose command runs until $T/hanging is removed
    "$B/kvctl" --cluster "$T/c/cluster.json" node restart "$@" -- "$T/hang" 2>"$T/hang.log" &
    holder=$!
    started="$started $holder"
    until_ok 60 test -e "$T/hanging" || die "the command does not begin"
}
version=$("$B/kvd" --version | cut -d ' ' -f 2)

ends_with "no command" 2 'takes ID -- COMMAND' 1
ends_with "an unknown node" 3 'has no node 9' 9 -- touch "$T/ran"
ends_with "an unknown node to leave out" 3 'has no node 9' 1 --without 9 -- touch "$T/ran"
ends_with "a command that does not exist" 2 'node 1 is not restarted: cannot run' 1 -- "$T/missing"
kvctl user add watcher read '*' --new-key "$T/watcher.key" >/dev/null || die "user add"
ends_with "a user who is no administrator" 5 'admin' 1 --key "$T/watcher.key" -- touch "$T/ran"

# All three at once.
runs=''
for node in 1 2 3; do
    kvctl node restart $node --timeout 2m -o json -- "$T/restart" $node >"$T/run.$node" 2>"$T/run-$node.log" &
    runs="$runs $!"
done
started="$started $runs"
for run in $runs; do wait "$run" || die "a restart beside others has failed"; done
[ ! -e "$T/overlap" ] || die "two nodes were down together: $(cat "$T/overlap")"
for node in 1 2 3; do
    expect "the result for node $node" \
        "{\"node\":$node,\"ok\":true,\"restarted\":true,\"previous_version\":\"$version\",\"version\":\"$version\"}" \
        "$(cat "$T/run.$node")"
done

# A node that does not come back costs only itself, even with --force, and its next restart need not wait.
"$B/kvctl" --cluster "$T/c/cluster.json" node restart 1 -- "$T/stop" 1 >"$T/first.log" 2>&1 &
first=$!
started="$started $first"
until_ok 60 grep -q 'waiting: node 1 does not answer after the command' "$T/first.log" || die "no word of node 1"
waits_for "the next node waits" 'node 1 does not answer' 2 --force
ends_with "the timeout refuses" 4 '"ok":false,"restarted":false' 2 --timeout 1ms -o json -- touch "$T/ran"
ends_with "a node that is left out still counts for the majority" 4 'is not restarted' 2 --without 1 --timeout 1ms \
    -- touch "$T/ran"
ends_with "a node that stays down" 7 'node 1 does not answer after the command' 1 --timeout 5s -- true
ends_with "a node that is down is restarted" 0 "node 1 runs kvd $version, and has caught up" 1 -- "$T/restart" 1
wait $first || die "the first restart has not seen the node return"

# Commands that go wrong. The next restart waits until their lock has expired.
ends_with "a command for another node" 1 'restarted node 3 instead of node 2' 2 -- "$T/restart" 3
ends_with "a command that fails" 1 'failed with exit code 3, and node 2 still runs its old process' 2 -- sh -c 'exit 3'
if ! is_quick; then
    ends_with "a command that does nothing" 1 'did not restart node 2' 2 -- true
    hang 2 --timeout 20s
    ends_with "the lock is renewed" 4 'another kvctl is restarting node 2' 3 --timeout 25s -- touch "$T/ran"
    rm "$T/hanging"
    wait $holder
fi

# A keyspace with one replica.
kvctl keyspace create single --replicas 1 >/dev/null || die "keyspace create"
kvctl --keyspace single put k v >/dev/null || die "put"
only=$(kvctl status -o json | jq '[.groups[] | select(.keyspace == "single")][0].leader')
ends_with "the only replica" 4 'too few replicas.*--force' "$only" -- touch "$T/ran"
ends_with "the only replica, by force" 0 'has caught up' "$only" --force -- "$T/restart" "$only"
expect "its key" v "$(kvctl --keyspace single get k -o raw)"

# The command of a killed kvctl may still stop its node.
hang 1 --force
kill -9 $holder
waits_for "the lock outlives kvctl" 'another kvctl is restarting node 1' 2 --force
rm "$T/hanging"
[ ! -e "$T/overlap" ] || die "two nodes were down together: $(cat "$T/overlap")"
