#!/bin/sh
# Rights end: on a node that is cut off, with a node that is removed, and for whoever answers at a join address.
# test: soak
. "$(dirname "$0")/lib.sh"
export KVD_ACCESS_TRUST_TIME=10s
status() { # NODE PATH [OPTION..]
    at=$1 path=$2
    shift 2
    curl -s --noproxy '*' -m 10 -o /dev/null -w '%{http_code}' -u intern:secret "$@" \
        "http://127.0.0.$at:$((P + 3))/v1/$path"
}
reads() { [ "$(status "$1" 'kv/default/secret?level=any')" = "$2" ]; }
on() { at=$1 && shift && "$B/kvctl" --addr "127.0.0.$at:$N" --key "$T/c/client.key" "$@"; }
finds() { on 1 doctor -o json | jq -r '.findings[] | "\(.check) \(.subject)"' | grep -q "$1"; }
lacks() { ! finds "$1"; }

cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
kvctl keyspace create carts --mode ap >/dev/null && kvctl put secret 42 >/dev/null || die "the keyspaces"
echo secret | kvctl user add intern write '*' >/dev/null || die "user add"
echo secret | kvctl user add clerk write default >/dev/null || die "user add"
flush() { redis-cli -p "$P" --no-auth-warning --user "$1" --pass secret script flush | cut -c 1-6 | head -n 1; }
expect "SCRIPT FLUSH with one keyspace" NOPERM "$(flush clerk)"
expect "SCRIPT FLUSH with all" OK "$(flush intern)"
until_ok 20 reads 3 200 || die "the user cannot read"

cluster partition 3 >/dev/null || die "partition"
on 1 user grant clerk read carts --timeout 10s >/dev/null 2>&1 || die "a grant fails without node 3"
on 1 user remove intern --timeout 1s -o json >"$T/out" 2>"$T/err"
expect "an unconfirmed removal" '6 [3]' "$? $(jq -c .unconfirmed "$T/out")"
reads 1 401 || die "the removal has no effect"
echo secret >"$T/password"
echo "{\"clerk\": {\"password_file\": \"$T/password\", \"rights\": {\"default\": \"admin\"}}}" >"$T/users.json"
on 1 user apply "$T/users.json" --timeout 1s >/dev/null 2>&1
expect "an unconfirmed revocation by a file" 6 $?
expect "the rest of the file is applied" '{"default":"admin"}' \
    "$(on 1 user list -o json | jq -c '.users[] | select(.name == "clerk") | .rights')"
until_ok 10 finds 'rights_unconfirmed node 3' || die "doctor says: $(on 1 doctor)"
until_ok 20 reads 3 503 || die "node 3 trusts its copy for ever"
expect "an AP keyspace stays open" 200 "$(status 3 'kv/carts/cart?w=1' -X PUT -d item)"
expect "so does a key in its files" 42 "$(on 3 get secret --level any -o raw)"
finds 'rights_distrusted node 3' || die "doctor says: $(on 1 doctor)"
cluster kill all >/dev/null
cluster start 3 --timeout 1 >/dev/null 2>&1
until_ok 5 reads 3 503 || die "a restart renews the trust"
cluster start 1 2 >/dev/null && cluster heal >/dev/null || die "heal"
until_ok 20 reads 3 401 && until_ok 10 lacks rights_ || die "node 3 does not follow: $(on 1 doctor)"
expect "other users are back" 42 \
    "$(redis-cli -h 127.0.0.3 -p "$P" --no-auth-warning --user clerk --pass secret get secret)"
kvctl user remove clerk >/dev/null || die "a confirmed removal fails"
cluster_id=$(kvctl node token -q | cut -d - -f 2)
token=$(kvctl node token -q)
cluster kill all >/dev/null

node() { # NUMBER OPTION..
    number=$1
    shift
    exec "$B/kvd" --node-data "$T/n$number" --native-host "127.0.0.$number" --resp-host "127.0.0.$number" \
        --resp-port "$P" --native-port "$N" --coordinator-enabled false "$@" 2>>"$T/n$number.log"
}
as() { key=$1 && shift && "$B/kvctl" --addr "127.0.0.4:$N" --key "$key" "$@"; }
first=$T/n4/client.key
node 4 --cluster-id "$cluster_id" &
started="$started $!"
until_ok 20 as "$first" ready --timeout 1s || die "no start"
(node 5 --join "127.0.0.4:$N" --token "$token")
expect "another node with the cluster's id" 5 $?
grep -q 'the token was not sent' "$T/n5.log" && ! grep -q KSWELCOME "$T/n4.log" || die "it got the token"

# Nodes 2 and 3 of this cluster each have a key and a user in their files.
for number in 6 7; do
    "$B/kvd" --make-key "$T/$number.key" >"$T/$number.keys"
    (umask 077 && echo secret | "$B/kvctl" passwd --user "app$number" >"$T/$number.users")
    node $number --join "127.0.0.4:$N" --token "$(as "$first" node token -q)" --client-keys "$T/$number.keys" \
        --resp-users "$T/$number.users" &
    started="$started $!"
    until_ok 20 as "$T/$number.key" status || die "the key of 127.0.0.$number is not published"
done
is_listed() { as "$T/7.key" user list | grep -q "$1"; }
as "$first" node remove 2 2>"$T/err" && grep -q 'have ended' "$T/err" || die "node remove: $(cat "$T/err")"
sleep 1 # The removed node still runs, and must not publish its files again.
as "$T/6.key" status >/dev/null 2>&1
expect "the key of a removed node" 5 $?
is_listed app6 && die "the user of a removed node stays"

: >"$T/n4/clients.keys"
is_withdrawn() { ! is_listed 'files of node 1'; }
until_ok 10 is_withdrawn || die "a changed file of keys is not read"
as "$T/7.key" node remove 3 2>"$T/err" && grep -q 'stay valid' "$T/err" || die "node remove: $(cat "$T/err")"
is_listed 'files of node 3' || die "the last administrator is locked out"
is_listed app7 && die "a user stays beside the last administrator"
echo "ok: the last administrator's key stays"
