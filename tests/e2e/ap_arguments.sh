#!/bin/sh
# A CP and an AP keyspace give the same replies to the same good and bad arguments.
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
node_start
create() { ctl --timeout 20s keyspace create "$@" --replicas 1 --partition hash:1 >/dev/null || die "create $1"; }
replies() { # KEYSPACE; without the time that redis-cli prints after a slow command
    { echo "SELECT $1" && cat "$T/commands"; } | cli --no-raw | sed '/^([0-9.]*s)$/d'
}
agree() { # CONFLICT ERRORS; commands on standard input
    cat >"$T/commands"
    create "cp-$1"
    create "ap-$1" --mode ap --conflict "$1"
    replies "cp-$1" >"$T/cp"
    replies "ap-$1" >"$T/ap"
    diff "$T/cp" "$T/ap" || die "$1: the replies differ"
    expect "$1: errors among the equal replies" "$2" "$(grep -c '^(error)' "$T/ap")"
}

agree lww 17 <<COMMANDS
SET k v
TTL k
SET k v exat 9000000000
EXPIRETIME k
SET k w KEEPTTL
PEXPIRETIME k
SET k v PXAT x PXAT 9000000000500
EXPIRETIME k
PERSIST k
PERSIST k
SET k
SET k v EX
SET k v EX 0
SET k v EX x
SET k v EX 1 PX 1
SET k v EX 1 KEEPTTL
SET k v NX XX
SET k v EX 9223372036854775
SET k v PX 9223372036854775807
SETEX k 100 v
SETEX k -1 v
PSETEX k 9223372036854775807 v
EXPIRE k x
EXPIRE k 1 SOON
EXPIRE k 1 NX GT
PEXPIRE k 9223372036854775807
EXPIREAT k 9223372036854775807
EXPIRE k -1
TTL k
MSET a 1 b
MSET a 1 b 22 a 333
MGET a k b
STRLEN a
EXISTS a a k
DEL a b a
COMMANDS

agree counter 4 <<COMMANDS
INCR n
DECRBY n -5
DECR n
INCRBY n 1.5
INCRBY n ""
INCRBY n 9223372036854775807
DECRBY n -9223372036854775808
GET n
COMMANDS

agree set 1 <<COMMANDS
SADD s a b a
SADD s
SREM s a c
SISMEMBER s b
SCARD s
SMEMBERS s
TYPE s
COMMANDS
node_stop
