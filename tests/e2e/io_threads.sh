#!/bin/sh
# I/O threads: how many a node starts, that they take the sockets' work off the state thread, and that a node which
# stops under load answers each command that it has run. Then other tests run again with them.
# test: quick timed seconds=1800 tsan=quick
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
unset KVD_WORKERS
io_threads() { cat /proc/"$pid"/task/*/comm | grep -c '^kvd-io$'; }
state_thread_ns() { cut -d ' ' -f 1 "/proc/$pid/task/$pid/schedstat"; }
get_cost_ns() { # of the state thread, for an unpipelined GET of 50 clients
    count=200000 before=$(state_thread_ns)
    redis-benchmark -p "$P" -n "$count" -q GET k >/dev/null || return
    echo $((($(state_thread_ns) - before) / count))
}

cores=$(taskset -cp $$ | sed 's/.*: //')
taskset -cp "${cores%%[,-]*}" $$ >/dev/null
node_start
taskset -cp "$cores" $$ >/dev/null
expect "I/O threads on one core" 0 "$(io_threads)"
expect "SET" OK "$(cli SET k v)"
if ! untimed; then
    taskset -acp "$cores" "$pid" >/dev/null
    alone_ns=$(get_cost_ns) || die "GET without I/O threads"
    node_stop
    node_start --workers 2
    helped_ns=$(get_cost_ns) || die "GET with an I/O thread"
    echo "state thread's CPU for a GET: $alone_ns ns alone, $helped_ns ns with an I/O thread"
    [ $((helped_ns * 100)) -le $((alone_ns * 35)) ] || die "that is more than 0.35"
    exit 0
fi
node_stop

node_start --workers 3
expect "I/O threads of three workers" 2 "$(io_threads)"
clients=''
for i in 1 2 3 4; do
    cli -r 1000000 INCR "n$i" >"$T/replies.$i" 2>/dev/null &
    clients="$clients $!"
done
started="$started$clients"
have_counted() { [ "$(cli MGET n1 n2 n3 n4 | grep -c '^[0-9][0-9]')" = 4 ]; }
until_ok 30 have_counted || die "the clients are not served"
node_stop
# shellcheck disable=SC2086 # a list
wait $clients
node_start --workers 3
for i in 1 2 3 4; do
    expect "the last reply to client $i" "$(cli GET "n$i")" "$(grep '^[0-9]' "$T/replies.$i" | tail -n 1)"
done
node_stop

tests='tls waiting client_memory'
is_quick || tests="$tests hostile half_close limits pipelines http_streams descriptors"
for test in $tests; do
    KVD_WORKERS=3 sh "tests/e2e/$test.sh" >"$T/out" 2>&1 || die "$test with I/O threads: $(tail -n 30 "$T/out")"
    echo "ok: $test with I/O threads"
done
