#!/bin/sh
# Rate limits as clients see them over Redis, the native port and HTTP, on several gateways; and kvctl limit.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
told() { # WHAT PATTERN ANSWER
    printf '%s\n' "$3" | grep -qi -- "$2" || die "$1: says '$3'"
    echo "ok: $1"
}
must() { kvctl "$@" >/dev/null || die "kvctl $*"; }
redis() { # NODE USER ARGUMENTS..
    node=$1 user=$2
    shift 2
    redis-cli -h "127.0.0.$node" -p "$P" --no-auth-warning --user "$user" -a secret "$@"
}
native() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/greedy.key" "$@" 2>&1; }
cluster up --base-port "$P" >/dev/null || die "the cluster does not start"
echo secret | must user add greedy write default --password --new-key "$T/greedy.key"
echo secret | must user add modest write default
must limit set 1/h --burst 5 --user greedy
expect "the list" "greedy * 1/h 5" "$(kvctl limit list | tail -n 1 | xargs)"

expect "the burst is served" "1 2 3 4 5" "$(redis 1 greedy -r 5 INCR n | xargs)"
told "then Redis" '^THROTTLED .*retry after [0-9]* ms (applied: no)' "$(redis 1 greedy INCR n)"
is_throttled() { redis "$1" greedy GET n | grep -q THROTTLED; }
for n in 2 3; do
    tries=0
    until is_throttled $n; do
        tries=$((tries + 1))
        [ $tries -lt 4 ] || die "node $n has a budget of its own"
        sleep $((tries * tries)) # each look uses up a request, so there are few
    done
done
said=$(native --timeout 1s incr n)
expect "kvctl's exit code" 8 $?
told "and its message" "limited to 1 requests per 3600000 ms" "$said"
headers=$(curl -si --user greedy:secret "http://127.0.0.2:$((P + 3))/v1/kv/default/n")
told "HTTP" '^HTTP/1.1 429' "$headers"
told "with a hint" '^Retry-After: [0-9]\{4\}' "$headers"
expect "another user is served, and nothing refused was applied" 105 "$(redis 1 modest -r 100 INCR n | tail -n 1)"

must limit set 20/s --burst 1 --user greedy
expect "libkv waits for its turn" 10 "$(yes 'incr m' | head -n 10 | native | tail -n 1)"
must limit remove --user greedy
expect "without the limit" 205 "$(redis 2 greedy -r 100 INCR n | tail -n 1)"
must limit set 1/h --keyspace default
redis 3 modest GET n >/dev/null
told "a keyspace's limit is for all users" THROTTLED "$(redis 3 greedy GET n)"
expect "administration is not limited" 3600000 "$(kvctl limit list -o json | jq '.limits[0].period_ms')"

refused() { # CODE PATTERN ARGUMENTS..
    code=$1 pattern=$2
    shift 2
    said=$(kvctl limit "$@" 2>&1)
    expect "limit $*" "$code" $?
    told "its message" "$pattern" "$said"
}
refused 2 'needs --user' set 5
refused 2 'not a rate' set 0/s --user greedy
refused 2 'not a rate' set 5/fortnight --user greedy
refused 2 'a rate lies between' set 99999999/s --user greedy
refused 2 'a burst lies between' set 5 --burst 0 --user greedy
refused 3 "no user 'gredy'" set 5 --user gredy
refused 3 'no limit' remove --user modest
