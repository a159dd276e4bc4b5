#!/bin/sh
# kvctl user apply, and the mistakes that kvd --pod and kvctl node shrink refuse. The test `kubernetes` runs pods.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the cluster does not start"
apply() { # RIGHTS
    echo "{\"shop\": {\"password_file\": \"$T/password\", \"rights\": $1}}" >"$T/users.json"
    kvctl user apply "$T/users.json"
}
rights() { kvctl user list -o json | jq -cS '.users[] | select(.name == "shop") | .rights'; }
shop() { redis-cli -h 127.0.0.1 -p "$P" --no-auth-warning --user shop --pass "$@" 2>&1; }
refuses() { # WHAT PATTERN COMMAND..
    what=$1 pattern=$2
    shift 2
    "$@" >"$T/said" 2>&1 && die "$what is accepted"
    grep -q -- "$pattern" "$T/said" || die "$what: says $(cat "$T/said")"
    echo "ok: $what is refused"
}

refuses "a missing password file" 'No such file' apply '{}'
echo first >"$T/password"
refuses "an unknown right" 'read, write or admin' apply '{"default": "all"}'
refuses "a list of rights" 'must be an object' apply '[]'
for wanted in '{"default":"write"}' '{"*":"read","default":"admin"}' '{"default":"read"}'; do
    apply "$wanted" >/dev/null || die "apply $wanted"
    expect "the rights follow the file" "$wanted" "$(rights)"
done
expect_nothing "a repeat changes nothing" apply '{"default":"read"}'
echo second >"$T/password"
apply '{"default":"write"}' >/dev/null || die "a new password"
expect "the new password works" OK "$(shop second set a 1)"
shop first get a | grep -q WRONGPASS || die "the old password still works"

users() { kvctl user list -o json | jq -cS '[.users[] | select(.files_of_node == null)]'; }
apply '{"orders":"write"}' >/dev/null 2>"$T/said" || die "a move to another keyspace"
grep -q "start in keyspace 'orders', no longer in 'default'" "$T/said" || die "the move is not told: $(cat "$T/said")"
moved=$(users)
kvctl user remove shop >/dev/null && apply '{"orders":"write"}' >/dev/null
expect "a user that has moved is like a new one" "$(users)" "$moved"
refuses "a start without a right" 'no right on its starting keyspace' apply '{"orders":"write"}, "starts_in": "default"'
apply '{"*":"read"}, "starts_in": "orders", "rules": "~a* +get"' >/dev/null || die "a start and rules"
expect "the start and the rules follow the file" '["orders","~a* resetchannels alldbs -@all +get"]' \
    "$(users | jq -c '.[0] | [.starts_in, .rules]')"

before=$(users)
apply_text() { printf '%b' "$1" >"$T/users" && shift && kvctl user apply "$T/users" "$@"; }
refuses "bad JSON" 'line 3' apply_text '{"a": {"rights": {}},\n"b": {"rights": {}}\n"c"}'
refuses "a bad second user" "user b: .*'+nothing'" apply_text '{"a": {"rights": {}}, "b": {"rights": {}, "rules": "+nothing"}}'
refuses "a bad rule" "line 3: user b: .*'%X~a': Syntax error" apply_text 'user a on\n\nuser b %X~a\n'
refuses "a user that is there twice" 'line 2: user a: it is defined twice' apply_text 'user a on\nuser a off'
refuses "a third password" 'at most 2 passwords' apply_text 'user a on >1 >2 >3'
refuses "another kind of file" "line 1: expected 'user NAME" apply_text 'requirepass secret'
refuses "an empty file" 'defines no user' apply_text '' --prune
refuses "a user that the cluster refuses" 'more than 1024 users' apply_text "$(seq -f 'user u%g' 1024)"
expect "a refused file changes nothing" "$before" "$(users)"

digest=$(printf second | sha256sum | cut -d ' ' -f 1)
acl="# moved from Redis\r\nuser shop on #$digest ~app:* &* -@all +@read +set (~log +del)\r\nuser idle off"
apply_text "\0357\0273\0277$acl" >/dev/null || die "a users.acl"
expect "a digest keeps the password" OK "$(shop second set app:1 1)"
expect "its rules hold" "NOPERM No permissions to access a key" "$(shop second get other)"
shop "$digest" get app:1 | grep -q WRONGPASS || die "the digest itself is a password"
printf '%b' "$acl" | iconv -t UTF-16 >"$T/wide"
expect_nothing "the same file in UTF-16 changes nothing" kvctl user apply "$T/wide"

kvctl user add boss admin '*' --new-key "$T/boss.key" >/dev/null || die "an administrator"
apply_text 'user idle off' --prune --key "$T/boss.key" >/dev/null 2>&1 || die "pruning"
expect "pruning spares the file's users, and the one that runs it" '["boss","idle"]' "$(users | jq -c 'map(.name)')"

apply_text "$(seq -f 'user u%g on +get' 1000)" >/dev/null || die "a thousand users"
expect "all of them are there" 1002 "$(users | jq length)"

at_level_6() { "$B/kvctl" --addr "127.0.0.2:$N" --key "$T/old/client.key" "$@"; }
KVD_CLUSTER_FEATURE_LEVEL=6 "$B/kvd" --node-data "$T/old" --resp-host 127.0.0.2 --resp-port "$P" \
    --native-host 127.0.0.2 --native-port "$N" 2>"$T/old.log" &
started="$started $!"
until_ok 30 at_level_6 user list || die "no node at level 6"
for wanted in '{"default":"write"}' '{"*":"read","orders":"admin"}' '{}' '{"orders":"read"}'; do
    echo "{\"shop\": {\"password_file\": \"$T/password\", \"rights\": $wanted}}" >"$T/users.json"
    at_level_6 user apply "$T/users.json" >/dev/null 2>&1 || die "apply $wanted before finalizing"
    expect "the rights at level 6" "$wanted" "$(at_level_6 user list -o json | jq -cS '.users[0].rights')"
done
expect "the start at level 6" orders "$(at_level_6 user list -o json | jq -r '.users[0].starts_in')"
refuses "a users.acl at level 6" 'upgrade finalize' at_level_6 user apply "$T/wide"
refuses "a rule at level 6" 'upgrade finalize' at_level_6 user alter shop --rules +get

refuses "shrinking to no pod" 'number of pods' kvctl node shrink 0
expect_nothing "nodes that are not pods stay" kvctl node shrink 1
pod() { timeout 10 "$B/kvd" --pod "$T/pod" --node-data "$T/data" --native-host 127.0.0.1 --resp-host 127.0.0.1 "$@"; }
mkdir "$T/pod"
refuses "a name without an ordinal" "pod's name" pod --advertise kvd.localhost
refuses "a pod with --bootstrap" 'leave out' pod --advertise kvd-0.localhost --bootstrap
refuses "a pod without its key" admin.key pod --advertise kvd-0.localhost
