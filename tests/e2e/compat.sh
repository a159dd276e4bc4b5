#!/bin/sh
# A finalized cluster of the last release is upgraded node by node under load, rolled back, upgraded and finalized.
# While it is mixed, old and new replicas apply the same entries, so their scrubs must agree. The clients of each
# release work with the nodes of both. The release's archiver runs until the finalized cluster refuses it. That of this
# build continues the archive, which must restore every acknowledged write. The release then refuses the directories.
# test: compat long seconds=1500
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib_release.sh"
export KVD_STORAGE_SCRUB=1s KVD_RESP_DEADLINE=10s
addresses=127.0.0.1:$N,127.0.0.2:$N,127.0.0.3:$N runs=0
client() { /usr/bin/python3 tests/e2e/compat_client.py "$1" "$P" "${2:-1}"; } # VERB [ARGUMENT]
compared() { cat "$T"/c/node-?/log | grep -c 'scrub .*answers=3'; }
compared_beyond() { [ "$(compared)" -gt "$1" ]; }
users() { # PROGRAM; the release lacks two attributes, which must have their defaults
    "$1" user list -o json | jq -c '.users[] |= ({enabled: true, rules: null} + . | to_entries | sort | from_entries)'
}
level() { kvctl upgrade status -o json | jq .level; }
events() { # PROGRAM
    "$1" watch --keyspace ranged --cursor "$cursor" --prefix first/ --no-wait -o json 2>/dev/null |
        jq -c '[.type, .key, .version]' | sort
}
# Doctor has findings during an upgrade, but it must reach and examine every node.
doctor_looks() { "$1" doctor -o json | jq -e '.findings | all(.check != "node_unreachable" and .check != "not_examined")'; }
transferred() { wc -l <"$T/transfers"; }
transferred_beyond() { [ "$(transferred)" -gt "$1" ]; }
is_archived() { # MOMENT: the archive reaches it, and has no gap
    kvctl backup list "$T/archive" -o json | jq -e --arg moment "$1" '.ranges | length == 1 and .[0].to >= $moment'
}
archive_catches_up() { # WHEN
    until_ok 120 is_archived "$(date -u +%FT%T.%3NZ)" ||
        die "$1: the archive has: $(kvctl backup list "$T/archive" 2>&1)"
}

# `kvctl node restart` runs this script. Its arguments are PROGRAMS CLUSTER_TOOL DIRECTORY NODE.
cat >"$T/restart" <<'SCRIPT'
pid=$(cat "$3/node-$4/pid") && kill -TERM "$pid" || exit 1
timeout 60 sh -c "while grep -qs '^State:.[^ZX]' /proc/$pid/status; do sleep 0.05; done" &&
    BUILD=$1 "$2" start --dir "$3" --timeout 120 "$4" >/dev/null
SCRIPT
restart_with() { # PROGRAMS CLUSTER_TOOL NODE
    kvctl node restart "$3" --timeout 3m -- sh "$T/restart" "$1" "$2" "$T/c" "$3" ||
        die "node $3 does not restart with $1"
    expect "node $3 runs" "$(realpath "$1/kvd")" "$(readlink "/proc/$(cat "$T/c/node-$3/pid")/exe")"
}
upgrade() { restart_with "$B" tools/cluster "$1"; } # NODE
roll_back() { restart_with "$old" "$old/cluster" "$1"; } # NODE

fill() { # NAME
    client fill "$1" || die "fill $1"
    client dump >"$T/want" || die "dump after fill $1"
    if [ -e "$T/before" ]; then grep -vxFf "$T/want" "$T/before" && die "fill $1 changed other keys"; fi
    cp "$T/want" "$T/before"
}
works() { # WHEN: all data is there, and the clients of both releases work
    for node in 1 2 3; do client dump $node | cmp - "$T/want" || die "$1: other data through node $node"; done
    for program in old_kvctl kvctl; do
        events $program | cmp - "$T/events" || die "$1: $program reads other events"
        { users $program && $program limit list -o json; } | cmp - "$T/access" || die "$1: other users"
        until_ok 60 $program status || die "$1: $program status"
        until_ok 60 doctor_looks $program || die "$1: $program doctor: $($program doctor 2>&1)"
        for command in 'node list' 'keyspace list' 'keyspace show ranged' 'job list' 'upgrade status'; do
            # shellcheck disable=SC2086 # words
            $program $command >/dev/null || die "$1: $program $command"
        done
        printf 'incr alice -1\nincr bob 1\n' | $program txn >/dev/null || die "$1: a transaction of $program"
        $program get absent 2>/dev/null
        [ $? = 3 ] || die "$1: $program has another exit code for a missing key"
        if [ $program = old_kvctl ] && [ "$1" = finalized ]; then
            $program backup create "$T/$program-$1" 2>"$T/err" && die "$1: the old kvctl makes a backup"
            grep 'too old' "$T/err" | grep -q 'next: use kvctl' || die "$1: the old kvctl is told: $(cat "$T/err")"
            kvctl backup verify "$T/$program-$1" >/dev/null 2>&1 && die "$1: the refused backup passes for whole"
        else
            $program backup create "$T/$program-$1" >/dev/null || die "$1: $program makes no backup"
        fi
    done
    cp "$T/want" "$T/keys-$1"
    until_ok 60 transferred_beyond "$(transferred)" || die "$1: no transaction commits: $(cat "$T/transfers.log")"
    archive_catches_up "$1"
    runs=$((runs + 1))
    expect "$1: the release's example" "run number $runs" "$("$old/example" "$addresses" "$T/c/client.key" | grep ^run)"
}
stays_equal() { # SEED
    client churn "$1" || die "commands on a mixed cluster"
    "$B/float_cases" 200 >"$T/floats" || die "float_cases"
    awk '{ print "SET float" NR, $1; print "INCRBYFLOAT float" NR, $2 }' "$T/floats" | redis-cli -p "$P" >/dev/null
    until_ok 180 compared_beyond $(($(compared) + 30)) || die "replicas are not compared"
}

old_cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
{
    old_kvctl keyspace create ranged --partition range:g --feed 1h &&
        old_kvctl keyspace create bank --partition range:m &&
        old_kvctl user add default --anonymous admin '*' &&
        echo secret | old_kvctl user add reader read default &&
        old_kvctl limit set 1000 --user reader
} >/dev/null || die "set-up"
for rule in lww siblings counter set; do
    old_kvctl keyspace create $rule --mode ap --conflict $rule --partition hash:1 --strict >/dev/null ||
        die "create $rule"
done
cursor=$(old_kvctl watch --keyspace ranged --no-wait 2>&1 | sed -n 's/^more: --cursor //p')
fill first
events old_kvctl >"$T/events"
[ "$(wc -l <"$T/events")" -ge 10 ] || die "too few events: $(cat "$T/events")"
{ users old_kvctl && old_kvctl limit list -o json; } >"$T/access"
"$old/counts" "$addresses" "$T/c/client.key" 2 >"$T/counts" 2>"$T/counts.log" &
counter=$!
/usr/bin/python3 tests/e2e/compat_client.py transfer "$P" >"$T/transfers" 2>"$T/transfers.log" &
teller=$!
"$old/kvctl" --cluster "$T/c/cluster.json" backup follow "$T/archive" >"$T/old-archiver.log" 2>&1 &
old_archiver=$!
started="$started $counter $teller $old_archiver"
works released

upgrade 1
until_ok 60 doctor_finds kvctl mixed_versions 'kvctl node restart' || die "doctor says: $(kvctl doctor)"
kvctl upgrade finalize 2>"$T/err" && die "a cluster with old nodes is finalized"
grep -q 'node [23]' "$T/err" || die "the old node is not named: $(cat "$T/err")"
kvctl partition give-up 1 2>&1 | grep -q 'node [23] runs an older kvd' || die "give-up overlooks the old nodes"
expect "CLIENT KILL reaches the old nodes" 0 "$(redis-cli -p "$P" CLIENT KILL USER reader)"
fill one
stays_equal 1
works one-upgraded
cluster kill 2 >/dev/null && cluster start 2 >/dev/null || die "node 2 does not start after the release's crash"
stays_equal 2
upgrade 3
fill three
works upgraded
kvctl upgrade status | grep -q 'rollback is still possible' || die "status: $(kvctl upgrade status)"

roll_back 1
roll_back 2
fill back
stays_equal 3
roll_back 3
works rolled-back
expect "the level after the rollback" 6 "$(level)"

upgrade 1
upgrade 2
stop_node 3
kvctl upgrade finalize 2>/dev/null && die "finalized although node 3 is down"
until_ok 60 kvctl upgrade finalize --without 3 || die "finalize: $(kvctl upgrade finalize --without 3 2>&1)"
cluster start 3 >/dev/null || die "start"
until_ok 60 kvctl upgrade finalize || die "node 3 does not follow: $(kvctl upgrade finalize 2>&1)"
expect "the level" 7 "$(level)"
fill finalized
until_ok 60 grep -q 'too old' "$T/old-archiver.log" || die "the old archiver is not told why it is refused"
kill -TERM $old_archiver 2>/dev/null
wait $old_archiver
"$B/kvctl" --cluster "$T/c/cluster.json" backup follow "$T/archive" >"$T/archiver.log" 2>&1 &
archiver=$!
started="$started $archiver"
works finalized

kill -TERM $counter $teller
wait $counter || die "a client of the release failed meanwhile"
wait $teller || die "a transaction had a wrong reply"
[ "$(cat "$T/counts")" -gt 0 ] || die "the client did not count"
has_acknowledged_writes() { # WHERE PROGRAM
    expect "$1: each increment took effect once" "$(cat "$T/counts")" \
        "$("$2" scan --prefix count -o json | jq -s 'map(.value | tonumber) | add')"
    client audit <"$T/transfers" || die "$1: the transactions across partitions"
    echo "ok: $1: $(transferred) transactions across partitions"
}
has_acknowledged_writes "the cluster" old_kvctl
expect "the partitions that they have crossed" 2 "$(kvctl keyspace show bank -o json | jq '.ranges | length')"
archive_catches_up "in the end"
kill -TERM $archiver
wait $archiver

cluster down >/dev/null || die "down"
for node in 1 2 3; do
    timeout 60 "$old/kvd" --config "$T/c/node-$node/kvd.yaml" 2>"$T/old.log"
    expect "the release does not start on finalized directory $node" 1 $?
    grep -q 'version' "$T/old.log" || die "the release fails for another reason: $(cat "$T/old.log")"
done
cluster start all --timeout 120 >/dev/null || die "the release has harmed the directories"
client dump | cmp - "$T/want" || die "the release has changed the data"
expect "replicas that differed or were rebuilt" '' \
    "$(grep -h 'scrub-differs\|replica-corrupt\|replica-not-intact\|replica-rolled-back' "$T"/c/node-?/log)"

new_cluster() { # cluster|old_cluster|unfinalized_cluster
    cluster down >/dev/null && rm -rf "$T/c" && "$1" up --nodes 1 --base-port "$P" >/dev/null || die "a new cluster"
}
unfinalized_cluster() { KVD_CLUSTER_FEATURE_LEVEL=6 BUILD=$B tools/cluster "$@" --dir "$T/c"; }
new_cluster cluster
old_kvctl backup restore "$T/old_kvctl-released" 2>"$T/err" && die "the old kvctl restores into a finalized cluster"
grep -q 'next: use kvctl' "$T/err" || die "the old kvctl is not told why: $(cat "$T/err")"
kvctl backup restore "$T/archive" >/dev/null || die "the archive does not restore"
# As the changelog says, the release's client cannot scan a restored `default`. It must not find the replaced keys.
old_kvctl scan >/dev/null 2>"$T/err" && die "the old kvctl scans the keys that the restore has replaced"
grep -q 'a restore has replaced it' "$T/err" || die "the old kvctl is not told why: $(cat "$T/err")"
has_acknowledged_writes "the restored archive" kvctl
# The archive saves AP keyspaces only once an hour.
grep '^default \|^ranged ' "$T/want" >"$T/logged"
client dump | grep '^default \|^ranged ' | cmp - "$T/logged" || die "the archive restores other data"

restores() { # cluster|old_cluster|unfinalized_cluster PROGRAM MAKER WHEN
    new_cluster "$1"
    "$2" backup restore "$T/$3-$4" >/dev/null || die "$2 does not restore $3-$4"
    client dump | cmp - "$T/keys-$4" || die "$2 restores other data from $3-$4"
    echo "ok: $2 restores $3-$4 into $1"
}
restores cluster kvctl kvctl released
restores cluster kvctl old_kvctl upgraded
# The release's kvctl restores by copying rows, which only the release's nodes do.
new_cluster unfinalized_cluster
old_kvctl backup restore "$T/old_kvctl-released" >/dev/null 2>"$T/err" && die "the old kvctl restores into new nodes"
grep -q 'next: use the new kvctl' "$T/err" || die "the old kvctl is not told why: $(cat "$T/err")"
restores unfinalized_cluster kvctl old_kvctl released
restores cluster kvctl kvctl finalized
restores old_cluster kvctl kvctl one-upgraded
cluster down >/dev/null || die "down"
