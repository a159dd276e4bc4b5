#!/bin/sh
# Transactions, idempotency keys and sagas, through kvctl and libkv.
# test: quick
. "$(dirname "$0")/lib.sh"
start_with_partitions 8
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
pin
k() { kvctl --timeout 30s "$@"; }
lines() { printf '%s\n' "$@"; }
fails() { # WHAT EXIT_CODE PATTERN COMMAND..
    what=$1 code=$2 pattern=$3
    shift 3
    "$@" >"$T/out" 2>"$T/err"
    expect "$what" "$code" $?
    grep -q "$pattern" "$T/err" "$T/out" || die "$what: $(cat "$T/out" "$T/err")"
}
txn() { lines "$@" | k txn; }

expect "operations" '["OK","OK",70,"70",null]' \
    "$(lines '# comment' 'if alice absent' 'put alice 100' 'put bob "two words" ttl 1h' 'incr alice -30' \
        'get alice' 'GET nobody' | k txn -o json | jq -c .results)"
fails "a failed condition" 4 'stdin:2: the condition' txn 'if bob exists' 'if alice > 70' 'del alice'
fails "a failed operation" 4 'stdin:2: ERR value is not an integer' txn 'incr alice 1' 'incr bob 1'
fails "a malformed line" 2 'stdin:3: frobnicate is not' txn 'del alice' '' 'frobnicate x'
fails "bad syntax" 2 'stdin:1: ERR value is not an integer' txn 'incr alice many'
fails "an open quote" 2 'stdin:1: .* not closed' txn 'put a "b'
fails "a late condition" 2 'stdin:2: conditions' txn 'del alice' 'if alice exists'
fails "no file" 2 'No such file' k txn "$T/none"
seq 20001 | sed 's/.*/put k& v/' >"$T/many"
fails "too many keys" 2 'exceeds the limit of 20000' k txn "$T/many"
expect "none of these applied anything" "70 0" "$(txn 'get alice' 'EXISTS k1' | xargs)"
takes_one_round() { # A stale replica or a late step costs a second one.
    [ "$(lines 'incr alice 0' 'incr carol 0' | k txn --receipt -o json |
        jq -c '.receipt | [.participants, (.phases_us | keys)]')" = '[2,["prepare"]]' ]
}
until_ok 10 takes_one_round || die "a receipt"
lines 'incr {a}1' 'incr {a}2' | k txn --receipt 2>&1 | grep -q '1 participant.*one log entry' || die "one entry"

for _ in 1 2; do
    expect "incr under a key" 75 "$(k incr alice 5 --idempotency-key i1)"
    expect "put under a key" 1 "$(k put t v --ttl 1h --if-absent --idempotency-key i2 | grep -c ^ok)"
    expect "del under a key" 2 "$(k del bob carol --idempotency-key i3)"
    expect "txn under a key" "-1 1" "$(lines 'incr from -1' 'incr to 1' | k txn --idempotency-key i4 | xargs)"
done
fails "another request" 2 'idempotency key' k incr alice 6 --idempotency-key i1
fails "another key" 2 'idempotency key' k incr other 5 --idempotency-key i1
fails "another ttl" 2 'idempotency key' k put t v --ttl 2h --if-absent --idempotency-key i2
fails "a bad retention" 2 '1s to 90d' k keyspace create flights --partition hash --idempotency-retention 1ms
k keyspace create flights --partition hash:1 --idempotency-retention 1s >/dev/null || die "create"
k keyspace create hotels --partition hash:2 >/dev/null || die "create"
k keyspace alter hotels --idempotency-retention 1s >/dev/null || die "alter"
forgets() { [ "$(k incr "$2" --keyspace "$1" --idempotency-key "brief$2")" -gt 1 ]; }
for key in a b c; do forgets hotels $key || forgets flights $key; done # the first use
for key in a b c; do until_ok 30 forgets hotels $key || die "the retention of hotels"; done
until_ok 30 forgets flights a || die "the retention of flights"
expect "default keeps its keys" 75 "$(k incr alice 5 --idempotency-key i1)"

client() { "$B/txn_client" "127.0.0.1:$N" "$T/c/client.key" "$@"; }
client api || die "libkv"
racers=
for seed in 1 2 3 4; do
    client transfers "$(sized 10 300)" $seed &
    racers="$racers $!"
done
started="$started $racers"
for racer in $racers; do wait "$racer" || die "a contended transfer"; done
crossed 1 2 3
expect "the total" 0 "$(seq 0 9 | sed 's/^/get hot/' | k txn | awk '{ sum += $1 } END { print sum }')"

stock() { echo "$(k get seats:LH400 --keyspace flights) $(k get rooms:plaza --keyspace hotels) $(k get balance:ada)"; }
k put seats:LH400 5 --keyspace flights && k put rooms:plaza 5 --keyspace hotels && k put balance:ada 1000
for _ in 1 2; do
    expect "a booking" "done" "$(k saga run docs/examples/booking.saga --idempotency-key b1 -o json | jq -r .state)"
done
fails "a booking without money" 4 'step payment: condition 1' k saga run docs/examples/booking.saga
expect "booked once" "4 4 300" "$(stock)"
lines 'step a' 'incr s 1' undo 'if mended exists' 'incr s -1' 'step b in hotels' 'if never exists' >"$T/stuck"
fails "a stuck saga" 4 'is stuck' k saga run "$T/stuck"
id=$(k saga list -o json | jq 'select(.state == "stuck").id')
expect "its steps" '["stuck","failed"]' "$(k saga show "$id" -o json | jq -c '[.steps[].state]')"
lines 'step a' 'incr kept 1' undo 'if never exists' 'incr kept -1' 'step b' 'if never exists' >"$T/hopeless"
fails "another stuck saga" 4 'is stuck' k saga run "$T/hopeless"
hopeless=$(k saga list -o json | jq "select(.state == \"stuck\" and .id != $id).id")
k job cancel "$hopeless" >/dev/null 2>&1 || die "job cancel"
expect "is abandoned" '["abandoned","done","failed"] 1' \
    "$(k saga show "$hopeless" -o json | jq -c '[.state, .steps[].state]') $(k get kept)"
k put mended 1 >/dev/null
fails "a retry" 4 'are compensated' k saga retry "$id"
expect "compensated once" 0 "$(k get s)"
fails "a second retry" 4 'not stuck' k saga retry "$id"

# ESC and U+009B, in an error, a key, a field and a value, reach no pager.
hostile=$(printf 'x\033[31m\302\233x')
lines 'step a' 'eval "error(string.char(120, 27, 91, 51, 49, 109, 194, 155))" 1 s' >"$T/coloured"
k saga run "$T/coloured" >"$T/shown" 2>&1
id=$(k saga list -o json | jq -s 'map(.id) | max')
k put "$hostile" "$hostile" >/dev/null && k HSET coloured "$hostile" "$hostile" >/dev/null || die "hostile text"
for command in 'saga list' "saga show $id" 'job list' "job show $id" "job wait $id" 'scan --prefix x' 'hgetall coloured'; do
    for format in table json; do
        # shellcheck disable=SC2086 # words
        k $command -o $format >>"$T/shown" 2>&1
    done
done
[ "$(grep -c '31m' "$T/shown")" -ge 12 ] || die "the text is not shown: $(cat -v "$T/shown")"
expect "raw control characters" '' "$(LC_ALL=C grep -a -e "$(printf '\033')" -e "$(printf '\302\233')" "$T/shown" | cat -v)"
fails "another saga under the key" 2 'other steps' k saga run "$T/stuck" --idempotency-key b1
lines 'put x 1' >"$T/one"
saga() { lines "$@" | k saga run -; }
fails "an unknown keyspace" 3 'stdin:3: there is no keyspace' saga 'step a' 'incr s' 'step b in none' 'incr s'
fails "an empty step" 2 'stdin:1: no condition' saga 'step a' 'step b' 'incr s'
k keyspace create db7 --partition hash:1 >/dev/null || die "create"
lines 'put a 1' 'copy a b db 7' | k txn --keyspace db7 >/dev/null || die "COPY within database 7"
lines 'copy a c db 0' >"$T/copy"
fails "COPY to another database" 2 'another keyspace' k txn "$T/copy" --keyspace db7
k keyspace create listed --partition list:eu=de >/dev/null || die "create"
fails "a key without a place" 2 'step b: label' saga 'step a' 'incr s' 'step b in listed' 'incr fr/x'
k keyspace create loose --partition hash:1 --mode ap >/dev/null || die "create"
fails "a step in an AP keyspace" 2 'step b: an AP keyspace' saga 'step a' 'incr s' 'step b in loose' 'put x 1'
fails "a transaction there" 2 'AP keyspace' k txn "$T/one" --keyspace loose
fails "an idempotency key there" 2 'AP keyspace' k put x 1 --keyspace loose --idempotency-key i5
expect "no step of these ran" 0 "$(k get s)"
k job list -o json >"$T/jobs" || die "job list"
expect_nothing "job list leaves sagas out" jq 'select(.kind == "saga")' "$T/jobs"
expect_nothing "no lock is left" k txn list -o json

# A transaction holds a lock while the only replica of one of its keys is slow. It would take no lock if that
# replica were down.
k keyspace create single --partition range:m --replicas 1 >/dev/null || die "create"
leader() { k explain put "$1" --keyspace single -o json | jq '.asked[0].leader'; }
near=$(leader a) far=$(leader z)
[ "$near" != "$far" ] || die "both partitions are on node $near"
k fault delay 200ms "$far" >/dev/null || die "fault delay"
{ echo SELECT single && seq 100 | sed 's/.*/MSET a 1 z 1/'; } >"$T/blocked"
redis-cli -h "127.0.0.$near" -p "$P" <"$T/blocked" >/dev/null 2>&1 &
started="$started $!"
is_listed() { kvctl txn list --keyspace single --timeout 3s -o json | grep -q '"prepared".*"keys":\["[az]"\]'; }
until_ok 20 is_listed || die "txn list"
