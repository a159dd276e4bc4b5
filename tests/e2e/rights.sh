#!/bin/sh
# Users of the cluster: their rights on the Redis and native ports of every node, in transactions, on open connections
# and without partition 0; and the audit log.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
told() { # WHAT PATTERN ANSWER
    printf '%s\n' "$3" | grep -q -- "$2" || die "$1: says '$3'"
    echo "ok: $1"
}
redis() { # NODE USER COMMAND..: one command per argument; the last reply
    node=$1 user=$2
    shift 2
    printf '%s\n' "AUTH $user $user-secret" "$@" | redis-cli -h "127.0.0.$node" -p "$P" | grep . | tail -n 1
}
as() { # USER ARGUMENTS..: kvctl with that user's key
    user=$1
    shift
    "$B/kvctl" --addr "127.0.0.2:$N" --key "$T/$user.key" "$@" 2>&1
}
denied() { # WHAT USER ARGUMENTS..
    what=$1
    shift
    said=$(as "$@")
    expect "$what: exit code" 5 $?
    told "$what" "user \('$1' \)\?\(lacks\|may not\)" "$said"
}
refused() { # WHAT CODE PATTERN ARGUMENTS..
    what=$1 code=$2 pattern=$3
    shift 3
    said=$(echo secret | kvctl "$@" 2>&1)
    expect "$what: exit code" "$code" $?
    told "$what" "$pattern" "$said"
}
must() { kvctl "$@" >/dev/null || die "kvctl $*"; }
# A Redis connection that stays open, on descriptor 3.
open_connection() { # NODE
    rm -f "$T/in" && mkfifo "$T/in" && : >"$T/out"
    nc "127.0.0.$1" "$P" <"$T/in" >"$T/out" &
    started="$started $!"
    exec 3>"$T/in"
}
has_lines() { [ "$(wc -l <"$T/out")" -ge "$1" ]; }
send() { # COMMAND: prints its one-line reply
    lines=$(wc -l <"$T/out")
    printf '%s\r\n' "$1" >&3
    until_ok 10 has_lines $((lines + 1)) && tail -n 1 "$T/out" | tr -d '\r'
}
logged() { cat "$T"/c/node-*/log | grep -q -- "$1"; }

cluster up --base-port "$P" >/dev/null || die "the cluster does not start"
must keyspace create orders --partition hash:2
must keyspace create wages --partition range
must --keyspace wages put boss 100
open_connection 2
expect "an anonymous client, while there is no password" +OK "$(send 'SET k v')"

# ---- passwords ----
echo shop-secret | must user add shop write orders read default
for n in 1 2 3; do told "node $n now wants a password" NOAUTH "$(redis-cli -h 127.0.0.$n -p "$P" GET k)"; done
until_ok 10 grep -q resp-revoked "$T/c/node-2/log" || die "the anonymous connection stays open"
expect "read" v "$(redis 3 shop 'GET k')"
told "no write" "NOPERM.*user 'shop' lacks the right write on keyspace 'default'" "$(redis 3 shop 'SET k w')"
expect "write" OK "$(redis 1 shop 'SELECT orders' 'MSET a 1 b 2 c 3')"
for command in 'GET boss' 'KEYS *' 'SCAN 0' DBSIZE RANDOMKEY FLUSHALL 'WATCH boss'; do
    told "$command in another keyspace" NOPERM "$(redis 2 shop 'SELECT wages' "$command")"
done
expect "a transaction that reads" v "$(redis 2 shop MULTI 'GET k' EXEC)"
told "a transaction that writes" NOPERM "$(redis 2 shop MULTI 'GET k' 'SET k w' EXEC)"
for command in 'CONFIG SET log.level error' BGSAVE 'CLIENT KILL USER shop'; do
    told "$command" NOPERM "$(redis 1 shop "$command")"
done
expect "what libraries send on connecting" OK "$(redis 1 shop 'CLIENT SETNAME web')"
told "what they try, and kvd lacks" "ERR unknown subcommand" "$(redis 1 shop 'CLIENT MAINT_NOTIFICATIONS ON')"
expect "nothing was changed" "v 100" "$(kvctl get k) $(kvctl --keyspace wages get boss)"
long=$(printf '%0512d' 7)
printf '\357\273\277%s\r\n\r\n' "$long" | must user add long read default
expect "a long password from an editor" OK "$(redis-cli -p "$P" AUTH long "$long")"
must user remove long
echo clerk-secret | must user add clerk read wages --password --new-key "$T/clerk.key"
expect "a connection begins in the user's keyspace" 100 "$(redis 3 clerk 'GET boss')"

# ---- open connections ----
open_connection 3
expect "AUTH" +OK "$(send 'AUTH shop shop-secret')"
users_listed() { # NODE USER COMMAND..
    node=$1 user=$2 && shift 2
    printf '%s\n' "AUTH $user $user-secret" "$@" | redis-cli -h "127.0.0.$node" -p "$P" | grep -o 'user=[a-z]*' | xargs
}
expect "CLIENT LIST shows a user's own connections" "user=shop user=shop" "$(users_listed 3 shop 'CLIENT LIST')"
expect "but none of other users" user=clerk "$(users_listed 3 clerk 'CLIENT LIST')"
expect "nor from another node" user=clerk "$(users_listed 1 clerk 'CLIENT LIST TYPE normal')"
expect "nor in a transaction" user=clerk "$(users_listed 3 clerk MULTI 'CLIENT LIST' EXEC)"
must user grant shop write default
expect "a grant reaches an open connection" +OK "$(send 'SET k w')"
expect "a change has a version, for which kvctl waits" true \
    "$(kvctl user revoke shop write default -o json | jq '.version > 0')"
told "and so does a revocation" NOPERM "$(send 'SET k x')"
expect "which leaves the lower right" :1 "$(send 'EXISTS k')"
echo shop-secret | must user alter shop --password
until_ok 10 grep -q resp-revoked "$T/c/node-3/log" || die "a new password leaves the connection open"

echo newer | must user alter shop --add-password
expect "two passwords" "OK OK" "$(printf 'AUTH shop shop-secret\nAUTH shop newer\n' | redis-cli -p "$P" | xargs)"
must user alter shop --start-in orders
must backup create "$T/users"
kvctl user list >"$T/list"
must user remove shop
must backup restore "$T/users" --force --users
expect "a restore keeps both, and the starting keyspace" "$(cat "$T/list")" "$(kvctl user list)"
must user alter shop --remove-old-password
told "the old password" WRONGPASS "$(redis-cli -p "$P" AUTH shop shop-secret)"
echo shop-secret | must user alter shop --password
must user alter shop --start-in default

# ---- keys ----
expect "a new key is private" 600 "$(stat -c %a "$T/clerk.key")"
expect "native read" 100 "$(as clerk --keyspace wages get boss)"
told "native scan" boss "$(as clerk --keyspace wages scan)"
denied "native write" clerk --keyspace wages put boss 0
denied "native scan of another keyspace" clerk --keyspace orders scan
denied "drop" clerk keyspace drop wages --yes wages
denied "split" clerk keyspace split wages --at m
denied "join token" clerk node token
denied "the list of users" clerk user list
denied "a grant to oneself" clerk user grant clerk admin '*'
denied "jobs" clerk job list
denied "status" clerk status
denied "nodes" clerk node list
denied "hot keys of all keyspaces" clerk hot
denied "feature levels" clerk upgrade status
denied "a backup" clerk backup create "$T/refused"
denied "removing a node" clerk node remove 3
must user add lead admin reports --new-key "$T/lead.key"
as lead keyspace create reports --partition hash:1 >/dev/null || die "an administrator cannot create its keyspace"
as lead --keyspace reports put k v >/dev/null || die "admin does not include write"
denied "another keyspace's administrator" lead keyspace create mine --partition range
denied "who is no administrator of the cluster" lead node cordon 3
denied "readiness, which reads default" lead ready
must user add probe write default --new-key "$T/probe.key"
denied "readiness, which reads the status" probe ready
as probe export "$T/own.rdb" >/dev/null || die "an RDB export of the only database: $(as probe export "$T/own.rdb")"
must keyspace create db3 --partition hash:1
denied "an RDB export that would lack a database" probe export "$T/part.rdb"
must user remove probe
denied "replacing a node" lead node replace 3
expect "its list of keyspaces" "default reports" "$(as lead keyspace list -o json | jq -rs 'flatten | map(.name)[]' | xargs)"
as lead status >/dev/null || die "the status of its keyspace: $(as lead status)"
as lead node may-stop 3 >/dev/null && die "a user who sees one keyspace may stop a node"
denied "findings" lead doctor
must backup create "$T/saved"
as lead keyspace drop reports --yes reports >/dev/null || die "an administrator cannot drop its keyspace"
told "a restore after a drop" "kvctl user grant lead admin reports" \
    "$(kvctl backup restore "$T/saved" --keyspace reports 2>&1)"
denied "the next keyspace of that name" lead --keyspace reports get k
must user remove lead
as lead keyspace list --timeout 1s >/dev/null
expect "a removed user's key" 5 $?
expect "the list" '{"wages":"read"} 1' \
    "$(kvctl user list -o json | jq -r '.users[] | select(.name == "clerk") | "\(.rights) \(.keys | length)"')"
kvctl user list | grep -q argon && die "the list shows a password hash"

# ---- scripts, channels, blocking pops, sagas, HTTP ----
expect "a grant" OK "$(kvctl user grant clerk write orders 2>&1)"
expect "moves no connection" 100 "$(redis 3 clerk 'GET boss')"
orders() { redis 2 clerk 'SELECT orders' "$@"; }
expect "a script that reads" 100 \
    "$(redis 2 clerk 'SELECT wages' "EVAL_RO \"return redis.call('GET', KEYS[1])\" 1 boss")"
told "a script that may write" NOPERM "$(redis 2 clerk 'SELECT wages' "EVAL \"return 1\" 0")"
told "SCRIPT FLUSH" NOPERM "$(redis 2 clerk 'SELECT wages' 'SCRIPT FLUSH')"
orders "EVAL \"redis.pcall('SELECT', 'wages'); return redis.call('SET', 'boss', 0)\" 0" >/dev/null
kvctl keyspace alter wages --database 30 >/dev/null || die "a number for wages"
orders 'SET boss 0' 'COPY boss boss DB 30 REPLACE' FLUSHALL >/dev/null
expect "neither a script, COPY nor FLUSHALL leaves its keyspace" 100 "$(kvctl --keyspace wages get boss)"
expect "PUBLISH" 0 "$(orders 'PUBLISH news hello')"
told "PUBLISH by a reader" NOPERM "$(redis 2 clerk 'SELECT wages' 'PUBLISH news hello')"
http() { curl -s -o /dev/null -w '%{http_code}' --user clerk:clerk-secret "$@"; }
url=http://127.0.0.1:$((P + 3))
expect "HTTP" "200 403 403" \
    "$(http "$url/v1/kv/wages/boss") $(http -X PUT -d 0 "$url/v1/kv/wages/boss") $(http "$url/v1/kv/default/k")"
saga() { printf 'step one in %s\nput secret 1\n' "$1" >"$T/$1.saga"; }
saga orders && saga wages && saga default
as clerk saga run "$T/orders.saga" >/dev/null || die "a writer cannot run a saga: $(as clerk saga run "$T/orders.saga")"
denied "a saga in a keyspace that it only reads" clerk saga run "$T/wages.saga"
must saga run "$T/default.saga"
as clerk saga show "$(kvctl saga list -o json | jq -s 'flatten | map(.id) | max')" >"$T/said"
expect "another keyspace's saga is not shown" 5 $?
open_connection 1
send 'AUTH clerk clerk-secret' >/dev/null && send 'SELECT orders' >/dev/null
printf 'BLPOP queue 0\r\n' >&3
must user revoke clerk read orders
expect "a push" 1 "$(redis 1 shop 'SELECT orders' 'RPUSH queue job')"
is_closed() { ! redis 1 clerk 'CLIENT LIST' | grep -q cmd=blpop; }
until_ok 10 is_closed || die "a blocked pop outlives its right: $(cat "$T/out")"
expect "the pop takes nothing" 1 "$(redis 1 shop 'SELECT orders' 'LLEN queue')"

# ---- mistakes ----
refused "a user twice" 4 "user 'shop' exists" user add shop
refused "an unknown user" 3 "no user 'nobody'" user grant nobody read orders
refused "an unknown right" 2 "read, write and admin" user grant shop all orders
refused "a bad name" 2 "is not a name" user add 9lives
refused "a right that is not held" 3 "does not have" user revoke shop admin orders
refused "an administrator's key" 4 "client.keys of node" user add thief --public-key "$(head -c 64 "$T/c/clients.keys")"
refused "a key file that exists" 2 "File exists" user add twin --new-key "$T/clerk.key"
refused "a key for a user that exists" 4 "exists" user add shop --new-key "$T/left.key"
[ ! -e "$T/left.key" ] || die "a refused user leaves its key file behind"

# ---- the audit log ----
logged 'audit user=key:[0-9a-f]* peer=.* action="ACCESSEDIT grant shop write default" result=OK' ||
    die "no grant in the log"
logged 'audit user=lead .*action="KSDROP reports.* result=OK' || die "no drop in the log"
logged 'denied user=clerk .*action="KSDROP"' || die "no refusal in the log"
must keyspace create scratch --partition hash:3
echo cleaner-secret | kvctl user add cleaner >/dev/null && must user grant cleaner write scratch || die "no cleaner"
cleans() { redis "$1" cleaner 'SELECT scratch' 'SET kept 1' | grep -q OK; }
flushes() { grep -c "audit user=cleaner peer=127.* action=\"$2" "$T/c/node-$1/log"; } # NODE ACTION
for n in 1 2 3; do # two of them do not lead the key
    until_ok 10 cleans $n || die "node $n does not know the cleaner"
    redis $n cleaner 'SELECT scratch' \
        "EVAL \"if not redis.call('get', 'kept') then redis.call('flushdb') end\" 0" MULTI 'SET k 1' EXEC >/dev/null
    expect "node $n: transactions without a flush are not logged" 0 "$(flushes $n '')"
    redis $n cleaner 'SELECT scratch' "EVAL \"redis.call('flushall')\" 1 k" MULTI FLUSHDB 'SET k 1' EXEC >/dev/null
    expect "node $n: a script's flush" 1 "$(flushes $n 'FLUSHALL scratch in EVAL" result=OK')"
    expect "node $n: a flush in MULTI" 1 "$(flushes $n 'FLUSHDB scratch in TXN" result=OK')"
done
printf 'step wipe in orders\nEVAL "redis.call(ARGV[1])" 1 k flushdb\n' >"$T/wipe.saga"
must saga run "$T/wipe.saga"
logged 'audit .* action="FLUSHDB orders in TXN" result=OK' || die "no flush of a saga in the log"
logged MAINT_NOTIFICATIONS && die "a library's greeting is in the log"
logged argon2 && die "a password hash in the log"

# ---- one node, restarted without partition 0's quorum ----
cluster kill 1 >/dev/null && cluster kill 2 >/dev/null && cluster kill 3 >/dev/null || die "kill"
# After resp.deadline the node would count as cut off, and close the connection between the login and the read.
"$B/kvd" --config "$T/c/node-3/kvd.yaml" --resp-deadline 1h 2>"$T/alone.log" &
started="$started $!"
until_ok 20 grep -q serving "$T/alone.log" || die "node 3 does not start"
told "it still wants a password" NOAUTH "$(redis-cli -h 127.0.0.3 -p "$P" GET k)"
told "and knows the rights" NOPERM "$(redis 3 clerk 'SELECT default' 'GET k')"
