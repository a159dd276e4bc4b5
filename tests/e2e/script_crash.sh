#!/bin/sh
# A script that crashes its node (tests/shim/fatal_math.c) gets an error, applies nothing and stops no other node.
# test: quick
. "$(dirname "$0")/lib.sh"
ASAN_OPTIONS=$ASAN_OPTIONS:detect_leaks=0 # a node stops without freeing an interpreter that has crashed
[ -e "$B/fatal_math.so" ] || die "no $B/fatal_math.so, run make tests-built"
with_bug() {
    env LD_PRELOAD="$(realpath "$B/fatal_math.so")" \
        BUILD="$B" tools/cluster "$@" --dir "$T/c" >/dev/null
}
cli() { redis-cli -h "127.0.0.$via" -p "$P" "$@" 2>&1; }
ctl() { "$B/kvctl" --cluster "$T/c/cluster.json" --timeout 30s "$@" 2>&1; }
stopped() {
    for node in 1 2 3; do
        read -r pid <"$T/c/node-$node/pid"
        grep -qs '^State:.[^ZX]' /proc/"$pid"/task/*/status || echo $node
    done
}
has_stopped() { [ -n "$(stopped)" ]; }
serves() { [ "$(cli mset a 1 b 1)" = OK ]; }
crashes=0
crash() { # WHAT COUNT COMMAND..; COUNT is 1 if the node lives to answer
    what=$1 crashes=$((crashes + $2))
    shift 2
    until_ok 30 serves || die "the cluster does not serve"
    for try in first second; do
        reply=$("$@")
        case $reply in *"script crashed the interpreter"*) ;; *) die "$what, $try try: $reply" ;; esac
        until_ok 30 has_stopped || die "$what: its node goes on"
        victim=$(stopped)
        via=$((${victim%%[!0-9]*} % 3 + 1))
    done
    expect "$what: crashes" "$crashes" "$(cat "$T"/c/node-*/log | grep -c script-crashed)"
    expect "$what: keys" "1 1" "$(cli mget a b | xargs)"
    expect "$what: stopped nodes" 1 "$(stopped | wc -l)"
    with_bug start "$victim" || die "start $victim"
}

[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s
with_bug up --nodes 3 --base-port "$P" || die "up"
via=1
crash "at a leader" 1 cli eval "redis.call('incr', KEYS[1]) math.sinh(0)" 1 a
grep -q 'stopped.* clean=0' "$T/c/node-$victim/log" || die "node $victim did not report a failure"
crash "after a key of another partition" 1 cli eval_ro "redis.call('get', 'b') math.sinh(1)" 1 a
crash "at a coordinator" 1 cli eval "redis.call('incr', KEYS[1]) redis.call('get', 'c') math.sinh(0)" 2 a b
in_command="redis.call('incrbyfloat', KEYS[1], ARGV[1])"
crash "in a command" 0 ctl eval "$in_command" 1 a 13.13
expect "the same script with other arguments" "" "$(cli eval "$in_command" 1 c 1.5)"
printf 'step one\nincr c2\nundo\neval "%s" 1 b 13.13\nstep two\nif absent > 5\nincr c2\n' "$in_command" >"$T/saga"
crash "in a compensation" 0 ctl saga run "$T/saga"

cluster down >/dev/null || die "down"
export KVD_RAFT_BUSY_MAX=0s
with_bug start all || die "start"
crash "with raft.busy_max=0" 1 cli eval "redis.call('incr', KEYS[1]) math.sinh(2)" 1 a
