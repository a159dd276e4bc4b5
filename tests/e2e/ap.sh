#!/bin/sh
# AP keyspaces as a user meets them: quorums, both sides of a split, hints, the four conflict rules, bad input.
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_ENABLED=false KVD_AP_HINTS=64KiB
cluster up --nodes 5 --base-port "$P" >/dev/null || die "up"
k() { # KEYSPACE COMMAND..
    keyspace=$1
    shift
    kvctl --timeout 20s --keyspace "$keyspace" "$@"
}
redis() { # NODE KEYSPACE COMMAND..: the replies on one line
    node=$1 keyspace=$2
    shift 2
    printf '%s\n' "SELECT $keyspace" "$@" | redis-cli -h "127.0.0.$node" -p "$P" | sed '1d; /^$/d' | paste -sd ' '
}
refused() { # PATTERN COMMAND..
    pattern=$1
    shift
    got=$("$@" 2>&1)
    echo "$got" | grep -q -- "$pattern" || die "$*: want '$pattern', got '$got'"
    echo "ok: refused: $pattern"
}
ap() { kvctl node show "$1" | jq ".ap.$2"; }
sees() { [ "$(kvctl node show "$1" | jq .peers)" = "$2" ]; } # NODE PEERS
create() { kvctl --timeout 20s keyspace create "$@" --mode ap --replicas 3 >/dev/null || die "create $1"; }
create lww --sloppy --partition hash:2 --write-quorum 2
create lone --sloppy --partition hash:1 --read-quorum 1 --write-quorum one
create firm --partition range:m
create carts --sloppy --partition 'list:eu=de|fr' --conflict siblings
create hits --sloppy --partition hash:1 --conflict counter
create tags --partition hash:1 --conflict set
is_strict() { kvctl keyspace show "$1" -o json | jq .strict; }
kvctl keyspace alter tags --sloppy -q || die "alter --sloppy"
expect "strict unless asked" "true false false" "$(is_strict firm) $(is_strict lww) $(is_strict tags)"

expect "a write's receipt" '["ap",3,3,3,0]' "$(k lww put a 1 --write-quorum all --receipt -o json |
    jq -c '.receipt | [.mode, .replicas, .asked, .achieved, .hints]')"
expect "a read's receipt" '["1",1]' "$(k lww get a --read-quorum one --receipt -o json |
    jq -c '[.value, .receipt.achieved]')"
expect "strings" "OK 1 2 OK 9000000000 1 -1 2 OK 3 3 0" \
    "$(redis 4 lww 'MSET b 1 c 1 c 2' 'MGET b c' 'SET b 1 EXAT 9000000000' 'EXPIRETIME b' 'PERSIST b' 'TTL b' \
        'DEL b c b x' 'KV.QUORUM all 3' KV.QUORUM 'EXISTS b')"
expect "a pipeline keeps its order" 200 "$({ echo 'SELECT carts' && seq 200 | sed 's|^|SET de/p |'; } |
    redis-cli -h 127.0.0.5 -p "$P" --pipe >/dev/null && redis 1 carts 'GET de/p')"
k lww put brief v --ttl 50ms >/dev/null || die "put with a TTL"
is_gone() { [ "$(redis 2 lww 'EXISTS brief')" = 0 ]; }
until_ok 10 is_gone || die "no expiry"

seq 3000 | awk '{ printf "%c%04d\tv%d\n", 97 + $1 % 26, $1, $1 }' | LC_ALL=C sort >"$T/rows.tsv"
k firm import "$T/rows.tsv" -q >/dev/null || die "import"
k firm export "$T/back.tsv" -q >/dev/null || die "export"
cmp "$T/rows.tsv" "$T/back.tsv" || die "the export differs"
expect "DBSIZE and KEYS" "3000 z0025" "$(redis 5 firm DBSIZE 'KEYS z002*')"

refused 'outside 1..3' k lww get a --read-quorum 4
refused 'outside 1..3' redis 1 lww 'KV.QUORUM 0 1'
refused 'outside 1..3' kvctl keyspace create bad --mode ap --replicas 3 --write-quorum 4
refused 'outside 1..1' kvctl keyspace alter lww --replicas 1
refused 'cannot change' kvctl keyspace alter lww --mode cp
refused 'not both' kvctl keyspace create bad --mode ap --strict --sloppy
refused 'only an AP keyspace' kvctl keyspace alter default --strict
refused 'for AP keyspaces' kvctl put a 1 --write-quorum 1
refused 'needs consensus' redis 1 lww 'SET a 1 NX'
refused 'needs consensus' redis 1 lww MULTI
refused 'needs consensus' k lww cas a 2 --old 1
refused 'KV.QUORUM' redis 1 lww 'SET a 1' 'WAIT 1 10'
expect "SCAN knows a set" "1 0 s 0" "$(redis 1 tags 'SADD s m' 'SCAN 0 TYPE set' 'SCAN 0 TYPE string')"
refused 'conflict counter' redis 1 lww 'INCR a'
refused 'context is malformed' k carts put de/a v --context 00ff
seq 64 | sed 's|^|put de/many |' | k carts >/dev/null
refused 'has 64 siblings' k carts put de/many 65
kvctl --timeout 20s keyspace alter firm --read-quorum all --write-quorum 1 >/dev/null || die "alter"
expect "altered" '[3,1]' "$(kvctl keyspace show firm -o json | jq -c '[.read_quorum, .write_quorum]')"
quorums() { kvctl keyspace show "$1" -o json | jq -c '[.replicas, .read_quorum, .write_quorum]'; }
create grows --partition hash:1 --strict --write-quorum all
k grows put a 1 >/dev/null
kvctl --timeout 20s keyspace alter grows --replicas 5 --no-wait >/dev/null 2>&1 || die "alter"
expect "words follow N" '[5,3,5]' "$(quorums grows)"
expect "and count the owners that there are" "1 OK" "$(redis 2 grows 'GET a' 'SET a 2')"
refused 'R=1 + W=2 <= N=5' kvctl --timeout 20s keyspace alter grows --read-quorum 1 --write-quorum 2 --no-wait
kvctl --timeout 20s keyspace drop grows --yes grows --force >/dev/null || die "drop"

# The minority is two nodes that own nothing of `lone`.
owners=$(kvctl keyspace show lone -o json | jq -r '[.. | .nodes? | arrays][0] | join(",")')
a=${owners%%,*} rest=$(seq 5 | grep -v "[$owners]" | paste -sd ,)
b=${rest%%,*}
redis 1 tags 'KV.QUORUM 3 3' 'SADD t old doomed' >/dev/null
k lww put doomed v --write-quorum all >/dev/null
cluster partition "$owners" "$rest" >/dev/null || die "partition"
until_ok 10 sees "$a" 2 && until_ok 10 sees "$b" 1 || die "no split"
expect "the minority keeps a hint" 1 "$(k lone put k minority --via "$b" --receipt -o json | jq .receipt.hints)"
expect "and reads it" minority "$(k lone get k --via "$b")"
expect "the majority does not" 0 "$(redis "$a" lone 'EXISTS k')"
refused 'W=3 of 3.*applied: no' k firm put a 1 --write-quorum all --via "$b"
for node in "$a" "$b"; do
    k carts put de/cart "from$node" --via "$node" >/dev/null || die "a sibling through $node"
    redis "$node" hits 'INCRBY n 10' 'DECR n' >/dev/null
    redis "$node" tags "SADD t new$node" >/dev/null
done
redis "$a" tags 'SREM t doomed' >/dev/null
redis "$b" lww 'DEL doomed' >/dev/null # it sees no value to count, and still writes a tombstone
head -c 100000 /dev/zero >"$T/large"
refused 'hint store is full' k lone put large - --via "$b" <"$T/large"

cluster kill "$b"
cluster start "$b" --timeout 1 >/dev/null 2>&1 # it cannot become ready: its CP partitions have no majority
serves() { [ "$(redis "$b" lone 'GET k' 'SET restarted yes')" = "minority OK" ]; }
until_ok 20 serves || die "a restarted minority does not serve: $(redis "$b" lone 'GET k')"
[ "$(ap "$b" hints)" -gt 0 ] || die "status shows no hints"

cluster heal >/dev/null || die "heal"
for keyspace in lww lone carts hits tags; do
    until_ok 30 kvctl repair $keyspace || die "repair $keyspace"
done
expect "no hints are left" 0 "$(ap "$b" hints)"
kvctl keyspace alter hits --strict -q | grep -q 'is repaired' || die "alter --strict does not repair"
expect "a sloppy keyspace becomes strict" true "$(is_strict hits)"
for node in 1 2 3 4 5; do
    expect "node $node has converged" "minority yes|OK 0|OK 18|OK 3 0" "$(redis $node lone 'MGET k restarted')|$(
        redis $node lww 'KV.QUORUM 1 1' 'EXISTS doomed')|$(redis $node hits 'KV.QUORUM 1 1' 'GET n')|$(
        redis $node tags 'KV.QUORUM 1 1' 'SCARD t' 'SISMEMBER t doomed')"
done
k carts get de/cart -o json >"$T/cart"
expect "both siblings" 2 "$(jq '.siblings | length' "$T/cart")"
refused 'another key' k carts put de/other v --context "$(jq -r .context "$T/cart")"
k carts put de/cart late >/dev/null
k carts put de/cart both --context "$(jq -r .context "$T/cart")" >/dev/null || die "resolve"
expect "a context replaces what it saw" '["both","late"]' "$(k carts get de/cart -o json | jq -c .siblings)"

# The hint is gone from the node that wrote it, so its next write must not claim to have seen the first.
for value in 1 2; do
    cluster partition "$owners" "$rest" >/dev/null || die "partition"
    until_ok 10 sees "$b" 1 || die "no split"
    k carts put de/again $value --via "$b" >/dev/null || die "put"
    cluster heal >/dev/null && until_ok 30 kvctl repair carts || die "handoff"
done
expect "writes before and after a handoff" '["2","1"]' "$(k carts get de/again -o json | jq -c .siblings)"
kvctl status | grep -q 'HINTS.*LAST REPAIR' || die "status has no table of hints"
