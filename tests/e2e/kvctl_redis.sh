#!/bin/sh
# Redis commands through kvctl: replies, exit codes, MULTI and blocking; `use`; help; messages that name the cause.
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/lib_node.sh"
node_start --http-port $((P + 5))
gives() { # CODE OUTPUT COMMAND..: the lines of OUTPUT are joined by '|'
    code=$1 output=$2
    shift 2
    "$@" >"$T/out" 2>"$T/err"
    expect "$*" "$code $output" "$? $(paste -sd '|' "$T/out" | tr '\t' =)"
}
says() { grep -qF -- "$1" "$T/err" || die "no '$1' in: $(cat "$T/err")"; }
lines() { printf '%s\n' "$@" | ctl; }

gives 0 2 ctl hset h a 1 b 2
gives 0 'a=1|b=2' ctl HGETALL h
gives 0 '{"result":{"a":"1","b":"2"}}' ctl hgetall h -o json
gives 0 2 ctl zadd z -inf low 1.5 -high
gives 0 '{"result":[["low","-inf"],["-high",1.5]]}' ctl zrangebyscore z -inf +inf withscores -ojson
gives 0 10000 lines "sadd many $(seq 10000 | paste -sd ' ')"
gives 0 OK lines 'set e "\x1b[2J\n\xff"'
gives 0 '\x1b[2J\n\xff' ctl GET e
gives 0 '{"result":{"base64":"G1sySgr/"}}' ctl GET e -o json
gives 0 1 lines 'hset binary \xff v'
gives 0 '{"result":[[{"base64":"/w=="},"v"]]}' ctl hgetall binary -o json
gives 0 'a|1|b|2' ctl hgetall h -o raw
gives 0 '(empty)' ctl lrange none 0 -1
gives 0 '1|[2, x]' ctl eval '-- a comment
return {1, {2, "x"}}' 0
gives 0 1 ctl eval 'return redis.call("hsetnx", "h", "a", 0) + #KEYS + 1' 0
gives 2 '' ctl eval 'error("boom")' 0 && says boom
gives 0 '(nil)' ctl eval 'return nil' 0
gives 0 "$(cli script load 'return 1')" ctl script load 'return 1'
gives 0 many ctl keys 'm*'
gives 0 5 ctl dbsize
gives 0 '0|[many]' ctl SCAN 0 MATCH 'm*' COUNT 1000
gives 3 '(nil)' ctl hget h none
gives 4 '(nil)' ctl set e v nx
gives 0 '(nil)' ctl getset fresh v
gives 4 '' ctl lpush h x && says WRONGTYPE
gives 2 '' ctl hset h && says 'at least 3'
gives 2 '' ctl rpush l a --tiemout 1s && says 'unknown option'
gives 0 1 ctl rpush l -- --quiet
gives 2 '' ctl module list && says modules

gives 0 5 ctl incr n 5
gives 2 '' ctl INCR n 5
gives 3 0 ctl del none
gives 0 0 ctl DEL none
gives 0 0 ctl redis del none
gives 2 '' ctl scan 0 && says 'upper case'
gives 4 '' ctl get z && says 'a zset of 2 elements; next: kvctl ZRANGE z 0 -1 WITHSCORES'

ctl object help | grep -q ENCODING || die "OBJECT HELP"
gives 0 PONG ctl ping
gives 0 'a b' ctl echo 'a b'
gives 0 "$(cli memory usage h)" ctl memory usage h
ctl info server | grep -qx 'redis_version:7.4.0' || die "INFO"
ctl info server -o json | jq -r .result | head -n 1 | grep -q '^# Server' || die "INFO as JSON"
gives 0 'databases=16' ctl config get databases
gives 0 OK ctl config set log.level debug
expect "CONFIG SET" debug "$(cli config get log.level | tail -n 1)"
gives 2 '' ctl config set nonsense 1 && says 'Unknown option'
gives 2 '' ctl config get && says 'wrong number'
gives 0 "$(cli command count)" ctl command count
gives 0 "$(redis-cli -p $((P + 2)) cluster keyslot h)" ctl cluster keyslot h
gives 0 OK ctl slowlog reset
gives 0 'master|0|[]' ctl role
gives 0 0 ctl client kill id 999999
for command in time lastsave bgsave 'acl whoami' 'cluster nodes' 'cluster shards' 'command docs' 'client help'; do
    lines "$command" >/dev/null || die "$command"
done
for command in 'subscribe news' 'client tracking on' 'cluster countkeysinslot 1'; do
    gives 2 '' lines "$command" && says "redis-cli -h 127.0.0.1 -p $P"
done
gives 2 '' ctl config set notify-keyspace-events KZ && says notify-keyspace-events
for letters in AK ''; do
    gives 0 OK ctl config set notify-keyspace-events "$letters"
    expect "the letters" "$letters" "$(redis-cli -p "$P" config get notify-keyspace-events | sed -n 2p)"
done
redis-cli -p "$P" subscribe news >"$T/heard" &
started="$started $!"
until_ok 10 grep -q news "$T/heard" || die "no subscriber"
ctl client list | grep -q 'cmd=subscribe' || die "CLIENT LIST"
gives 0 1 ctl publish news hello
until_ok 10 grep -q hello "$T/heard" || die "the message is lost"

# A worker that always finds a job mostly has a pop under way, for which kvctl's CLIENT UNBLOCK cannot wait.
gives 0 10000 lines "rpush backlog $(seq 10000 | paste -sd ' ')"
redis-cli -p "$P" -r 10000 blpop backlog 0 >/dev/null &
popper=$!
started="$started $popper"
popper_id() { cli client list | sed -n 's/^id=\([0-9]*\) .*cmd=blpop.*/\1/p' | grep .; }
until_ok 10 popper_id || die "no worker"
id=$(popper_id)
for _ in $(seq 20); do ctl client unblock "$id" | grep -qx '[01]' || die "CLIENT UNBLOCK of a busy worker"; done
kill "$popper"

gives 0 'OK|QUEUED|QUEUED|6|[--quiet]' lines multi 'incr n' 'lrange l 0 -1' exec
gives 0 'OK|QUEUED|OK|6' lines multi 'incr n' discard 'get n'
gives 2 'OK|QUEUED' lines multi 'incr n' && says 'without EXEC'
gives 2 OK lines multi 'put n 0' exec
gives 4 'OK|7|OK|QUEUED' lines 'WATCH n' 'incr n' multi 'incr n' exec && says 'watched key'
gives 0 'OK|OK|QUEUED|8' lines 'WATCH n absent' multi 'incr n' exec
gives 0 'OK|OK|(empty)' lines 'WATCH n' multi exec
lines multi 'incr h' 'incr n' exec >"$T/out" 2>"$T/err"
expect "a failed command leaves the others" '4 9' "$? $(ctl get n)"
gives 2 '' ctl multi && says 'kvctl txn'

gives 3 '(nil)' ctl blpop jobs 0.1
gives 2 '' ctl blpop jobs soon
ctl blpop none jobs 20 >"$T/popped" &
popper=$!
cli xadd s 1-1 old 1 >/dev/null
ctl xread block 20000 streams s '$' >"$T/read" &
reader=$!
started="$started $popper $reader"
feeds() { cli xadd s '*' new 1 && [ -s "$T/read" ]; }
until_ok 10 feeds || die "XREAD sees no new entry"
grep -q old "$T/read" && die "XREAD \$ returns an old entry"
cli rpush jobs one >/dev/null
wait "$popper" "$reader"
expect "BLPOP waits" 'jobs one' "$(paste -sd ' ' "$T/popped")"

ctl keyspace create users >/dev/null || die "keyspace create needs an option"
gives 0 'OK|1|9|1' lines 'use users' 'set n 1' 'get n' 'get n --keyspace default' 'get n'
gives 0 9 lines 'use users' 'use default' 'get n'
gives 3 '' lines 'use nowhere'
gives 2 '' ctl use users && says '--keyspace users'
gives 2 'OK' lines multi 'set n 2 --keyspace users' exec

expect "help of a group" node "$(ctl node --help | awk '/^  [a-z]/ && $1 != "kvctl" { print $1 }' | sort -u)"
expect "help GROUP" "$(ctl node --help)" "$(ctl help node)"
ctl put --help | grep -e --ttl | grep -q 'of the key' || die "put's --ttl"
ctl node token --help | grep -e --ttl | grep -q 'join token' || die "node token's --ttl"
ctl help hset | grep -q '^HSET .*3 or more' || die "help of a Redis command"

gives 6 '' "$B/kvctl" --addr "127.0.0.1:$P" --key "$T/d/client.key" --timeout 300ms ready && says 'is a Redis port'
gives 6 '' "$B/kvctl" --addr "127.0.0.1:$((P + 5))" --key "$T/d/client.key" --timeout 300ms get k
says 'is an HTTP port'
for command in ready status 'put k v'; do # without waiting for the timeout
    # shellcheck disable=SC2086 # several words
    gives 6 '' timeout 60 "$B/kvctl" --addr "127.0.0.1:$P" --key "$T/d/client.key" --timeout 10m $command
    says 'is a Redis port'
done
gives 0 9 "$B/kvctl" --addr "127.0.0.1:$P,127.0.0.1:$N" --key "$T/d/client.key" --timeout 30s get n

ctl user add reader --new-key "$T/reader.key" read default >/dev/null || die "user add"
as_reader() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/reader.key" "$@"; }
gives 0 reader as_reader acl whoami
gives 0 '' as_reader client list
for command in 'config set log.level info' 'client kill id 1' 'slowlog get' bgsave; do
    # shellcheck disable=SC2086 # several words
    gives 5 '' as_reader $command
done
B=$(realpath "$B")
cd "$T" || die cd
gives 5 '' "$B/kvctl" --addr "127.0.0.1:$N" get k && says 'no client key'
