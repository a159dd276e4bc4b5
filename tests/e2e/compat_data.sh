#!/bin/sh
# What a release of feature level 2 stores stays whole: collections, AP rows, a feed, users, limits, transactions that a
# crash left open, and a backup. The cluster is upgraded node by node, rolled back, upgraded again and finalized. While
# it is mixed, old and new replicas apply the same entries, and their scrubs must agree.
# test: compat long
. "$(dirname "$0")/lib.sh"
RELEASE=cbd3178
. "$(dirname "$0")/lib_release.sh"
export KVD_STORAGE_SCRUB=1s
client() { /usr/bin/python3 tests/e2e/compat_client.py "$1" "$P" "${2:-1}"; } # VERB [ARGUMENT]
logged() { cat "$T"/c/node-?/log | grep -c "$1"; }
logged_beyond() { [ "$(logged "$1")" -gt "$2" ]; } # PATTERN COUNT
as_reader() { # NODE COMMAND [VALUE]
    redis-cli -h 127.0.0."$1" -p "$P" --no-auth-warning --user reader --pass secret "$2" first/timed ${3:+"$3"}
}
events() { # PROGRAM
    "$1" watch --keyspace ranged --cursor "$cursor" --prefix first/ --no-wait -o json 2>/dev/null |
        jq -c '[.type, .key, .version]' | sort
}

fill() { # NAME
    client fill "$1" || die "fill $1"
    client dump >"$T/want" || die "dump after fill $1"
    if [ -e "$T/before" ]; then grep -vxFf "$T/want" "$T/before" && die "fill $1 changed other keys"; fi
    cp "$T/want" "$T/before"
}
is_whole() { # WHEN
    for node in 1 2 3; do
        client dump $node | cmp - "$T/want" || die "$1: other data through node $node"
        expect "$1: a password and a right on node $node" t "$(as_reader $node GET)"
        as_reader $node SET x | grep -q NOPERM || die "$1: a reader writes through node $node"
    done
    for program in old_kvctl kvctl; do
        events $program | cmp - "$T/events" || die "$1: $program reads other events"
        { $program user list -o json && $program limit list -o json; } | cmp - "$T/access" || die "$1: other users"
    done
}
stays_equal() { # SEED
    client churn "$1" || die "commands on a mixed cluster"
    compared='scrub .*answers=3'
    until_ok 60 logged_beyond "$compared" $(($(logged "$compared") + 30)) || die "replicas are not compared"
}
# Scrubs leave out dedup rows, so the refusals that those keep are compared here. This one passes two limits at once.
refusal() {
    redis-cli -p "$P" SETRANGE '{r}big' 999999 x >/dev/null
    { echo 'put {r}small 1' && yes 'strlen {r}big' | head -n 250 && echo mget "$(yes '{r}big' | head -n 25 | xargs)"; } |
        kvctl txn - 2>&1 | grep -o 'transaction [a-z]* more than'
}

old_cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
{
    old_kvctl keyspace create ranged --partition range:g --feed 1h &&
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
for node in 1 2 3; do checkpoint $node; done
fill logged
events old_kvctl >"$T/events"
[ "$(wc -l <"$T/events")" -ge 10 ] || die "too few events: $(cat "$T/events")"
{ old_kvctl user list -o json && old_kvctl limit list -o json; } >"$T/access"
old_kvctl backup create "$T/backup" >/dev/null || die "the release's backup"
cp "$T/want" "$T/saved"
refused=$(refusal) || die "the release takes a transaction over its limits"

# The release dies amid transactions, and this build ends them. A kill may fall between two, so it is repeated.
for _ in 1 2 3 4 5; do
    client hold &
    tellers=$!
    started="$started $tellers"
    until_ok 30 committed_beyond $(($(commits) + 400)) || die "no transfers"
    old_cluster kill all >/dev/null
    wait $tellers
    recoveries=$(logged txn-recovery)
    cluster start all >/dev/null || die "this build does not start on the release's data"
    until_ok 30 client audit || die "the total changed: $(client audit 2>&1 | tail -n 1)"
    logged_beyond txn-recovery "$recoveries" && break
    cluster kill all >/dev/null && old_cluster start all >/dev/null || die "restart"
done
logged_beyond txn-recovery "$recoveries" || die "no kill left a transaction open"
is_whole "after the release's crash"
expect "the refusal of a transaction at level 2" "$refused" "$(refusal)"
fill upgraded

for node in 1 2 3; do
    replace old_cluster $node
    [ $node = 3 ] || stays_equal $node
done
is_whole "rolled back"
replace cluster 1
fill mixed
is_whole "mixed"
replace cluster 2
replace cluster 3
until_ok 20 kvctl upgrade finalize || die "finalize: $(kvctl upgrade finalize 2>&1)"
fill finalized
cluster kill all >/dev/null && cluster start all >/dev/null || die "restart"
is_whole "finalized"
expect "replicas that differed or were rebuilt" '' \
    "$(grep -h 'scrub-differs\|replica-corrupt\|replica-not-intact\|replica-rolled-back' "$T"/c/node-?/log)"

expect "CONFIG SET" OK "$(redis-cli -h 127.0.0.1 -p "$P" CONFIG SET notify-keyspace-events Egx)"
old_kvctl user list >/dev/null && old_kvctl limit list >/dev/null || die "a setting breaks the release's kvctl"
old_kvctl backup create "$T/later" >/dev/null || die "the release's kvctl makes no backup of this build"
restores() { # PROGRAM BACKUP DUMP
    cluster down >/dev/null && rm -rf "$T/c" && cluster up --nodes 1 --base-port "$P" >/dev/null || die "a new cluster"
    "$1" backup restore "$T/$2" >/dev/null || die "$1 does not restore $2"
    client dump | cmp - "$T/$3" || die "$1 restores other data from $2"
    echo "ok: $1 restores $2"
}
restores kvctl backup saved
restores old_kvctl later want
cluster down >/dev/null || die "down"
