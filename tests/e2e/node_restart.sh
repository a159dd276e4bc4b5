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
ends_with "no -- before the command" 2 'the -- must stand between' 1 touch "$T/ran" --force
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
! grep 'next: start it' "$T"/run-?.log || die "a run gives advice on a node that is being restarted"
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
waits_for "the next node waits" 'node 1 is still restarting' 2 --force
ends_with "the timeout refuses" 4 '"ok":false,"restarted":false' 2 --timeout 1ms -o json -- touch "$T/ran"
ends_with "a node that is left out still counts for the majority" 4 'is not restarted' 2 --without 1 --timeout 1ms \
    -- touch "$T/ran"
ends_with "a node that stays down" 7 'node 1 does not answer after the command' 1 --timeout 5s -- true
ends_with "a node that is down is restarted" 0 "node 1 runs kvd $version, and has caught up" 1 -- "$T/restart" 1
wait $first || die "the first restart has not seen the node return"

# Commands that go wrong may still stop their node, so their claims stay. A run for the same node need not wait.
ends_with "a command for another node" 1 'restarted node 3 instead of node 2' 2 -- "$T/restart" 3
ends_with "a command that fails" 1 'failed with exit code 3, and node 2 still runs its old process' 2 -- sh -c 'exit 3'
waits_for "the claim outlasts the command" '.*stop node 2.* within 10 min.* kvctl node restart 2 --' 1
kvctl backup create "$T/backup" >/dev/null 2>&1 || die "backup create"
jq -e '.catalog | has("a/access") | not' "$T/backup/manifest.json" >/dev/null || die "the backup has the claims"
"$T/stop" 3
waits_for "a node that seems down waits for the claim" 'another restart may still stop node 2' 3
ends_with "unless that node is left out" 0 'has caught up' 3 --without 2 -- "$T/restart" 3
ends_with "a new run takes the claims over" 0 'has caught up' 2 -- "$T/restart" 2
# The kvctl of 0.5.0 saves claims. The second setting shows when the restored ones have reached node 1.
/usr/bin/python3 - "$T/backup/manifest.json" <<'SCRIPT' || die "the manifest cannot be changed"
import base64, hashlib, json, pathlib, sys
file = pathlib.Path(sys.argv[1])
manifest = json.loads(file.read_text())
del manifest["blake2b"]
manifest["catalog"]["a/access"] = base64.b64encode(b"version 1\nsetting restart:old 2\nsetting witness 1\n").decode()
text = json.dumps(manifest, sort_keys=True, separators=(",", ":"))
file.write_text(json.dumps(manifest | {"blake2b": hashlib.blake2b(text.encode(), digest_size=32).hexdigest()}))
SCRIPT
kvctl backup restore "$T/backup" --force >"$T/restore.log" 2>&1 || die "backup restore"
until_ok 60 grep -q witness "$T/c/node-1/data/access" || die "the settings are not restored"
! grep restart:old "$T/c/node-1/data/access" || die "a claim is restored"
if ! is_quick; then
    ends_with "a command that does nothing" 1 'did not restart node 2' 2 -- true
    hang 2
    kvctl node restart 3 --timeout 30s -- touch "$T/ran" 2>"$T/patient.log" &
    patient=$!
    started="$started $patient"
    until_ok 60 grep -q waiting: "$T/patient.log" || die "the run does not wait"
    "$T/restart" 1 >/dev/null
    read_uptime
    progress_ms=$uptime_ms
    wait $patient
    expect "the lock is renewed" "4 another kvctl" "$? $(tail -n 1 "$T/patient.log" | grep -o 'another kvctl')"
    read_uptime
    [ $((uptime_ms - progress_ms)) -ge 30000 ] || die "the restart of another node has not renewed the timeout"
    rm "$T/hanging"
    wait $holder
    "$T/restart" 2 >/dev/null # A new process ends the claims, whoever has started it.
    until_ok 60 test ! -e "$T/down.2" || die "node 2 does not start"
fi

# A keyspace with one replica.
kvctl keyspace create single --replicas 1 >/dev/null || die "keyspace create"
kvctl --keyspace single put k v >/dev/null || die "put"
only=$(kvctl status -o json | jq '[.groups[] | select(.keyspace == "single")][0].leader')
ends_with "the only replica" 4 'too few replicas.*--force' "$only" -- touch "$T/ran"
ends_with "the only replica, by force" 0 'has caught up' "$only" --force -- "$T/restart" "$only"
expect "its key" v "$(kvctl --keyspace single get k -o raw)"

# A partition that is given up refuses commands until a restore fills it. A restart does not wait for that.
"$T/stop" "$only"
lost=$(kvctl keyspace show single -o json | jq '.ranges[0].id')
until_ok 60 kvctl partition give-up "$lost" || die "give-up"
ends_with "the node that has lost it" 0 'has caught up' "$only" --timeout 1m -- "$T/restart" "$only"
heir=$(kvctl keyspace show single -o json | jq '.ranges[0].nodes[0]')
ends_with "a partition that awaits a restore" 0 'has caught up' "$heir" --force --timeout 1m -- "$T/restart" "$heir"

# A command that still runs keeps its claim, also against a run for the same node, and even if its kvctl is killed.
hang 1 --force
waits_for "a second run for the node waits" 'another kvctl is restarting node 1' 1 --force
kill -9 $holder
"$B/kvctl" --cluster "$T/c/cluster.json" node restart 2 --force -- touch "$T/ran" 2>"$T/last.log" &
last=$!
started="$started $last"
until_ok 60 grep -q 'waiting: .*\(restarting\|stop\) node 1' "$T/last.log" || die "the lock does not outlive kvctl"
rm "$T/hanging"

# Nodes that do not answer end no wait, and the exit code never says that the command has run.
cluster pause all >/dev/null || die "pause"
ends_with "no node answers" 6 '' 1 -- touch "$T/ran"
until_ok 60 grep -q 'waiting: the nodes cannot be asked' "$T/last.log" || die "the wait has ended"
cluster resume all >/dev/null || die "resume"
[ ! -e "$T/overlap" ] || die "two nodes were down together: $(cat "$T/overlap")"
