# Shared by the end-to-end tests: a temporary directory, the programs, checks that say what failed.
# Every test runs real processes on loopback and leaves none behind.
set -u
cd "$(dirname "$0")/../.." || exit 1
B=${BUILD:-build}
T=$(mktemp -d "${TMPDIR:-/tmp}/kvd-test.XXXXXX") || exit 1
started='' port_lock='' why=''
PATH=$PWD/.cache/jq/bin:$PATH # tools/deps installs a jq there that starts ten times as fast as Debian 12's
# A bug that would only fail one reply stops the node, so that no test overlooks it.
export KV_ABORT_ON_BUG=1
# Sets how many partitions the keyspace `default` of a new cluster starts with. A test calls it only if it is about
# one layout. One partition is the users' default, so the setting is then absent.
start_with_partitions() { # COUNT
    export FIRST_PARTITIONS="$1"
    if [ "$1" = 1 ]; then unset KVD_CLUSTER_PARTITIONS; else export KVD_CLUSTER_PARTITIONS="$1"; fi
}
has_one_partition() { [ "$FIRST_PARTITIONS" = 1 ]; }
# Half of the tests start as a new cluster does, and half as one that has grown. The next seed swaps the halves.
# The figures of `make bench` must be comparable between runs, so they are always those of eight partitions.
test_name=${0##*/}
name_hash=$(echo "${test_name%.sh}" | cksum)
drawn_partitions=$(((${name_hash% *} + ${TEST_SEED:-1}) % 2 ? 8 : 1))
[ "${TEST_MODE:-quick}" != bench ] || drawn_partitions=8
start_with_partitions "${TEST_PARTITIONS:-$drawn_partitions}"
export ASAN_OPTIONS="verify_asan_link_order=0:${ASAN_OPTIONS:-}" # tests preload libraries of their own
bare_env() { # NAME=VALUE.. COMMAND..: replaces the shell, and keeps only the variables that the sanitizers read
    exec env -i ASAN_OPTIONS="$ASAN_OPTIONS" UBSAN_OPTIONS="${UBSAN_OPTIONS:-}" LSAN_OPTIONS="${LSAN_OPTIONS:-}" "$@"
}
kill_family() { # PID and what it started: a loop in a subshell, say
    family=$(cat /proc/"$1"/task/*/children 2>/dev/null)
    kill -9 "$1" 2>/dev/null
    for p in $family; do kill_family "$p"; done
}
cleanup() {
    status=$?
    trap : INT TERM # timeout signals twice
    for p in $started; do
        grep -qs "^PPid:.$$\$" "/proc/$p/status" && kill_family "$p" # others may have its number by now
    done
    # shellcheck disable=SC2086 # a list
    [ -z "$started" ] || wait $started 2>/dev/null
    [ $status -eq 0 ] || for l in "$T"/*.log "$T"/c/node-*/log; do
        [ ! -e "$l" ] || { echo "== $l" && tail -n 15 "$l"; }
    done
    # shellcheck disable=SC2046 # the longer runs stop the nodes cleanly, which lets a sanitizer look for leaks
    [ -e "$T/c/cluster.json" ] && BUILD=$B tools/cluster $(sized 'kill all' down) --dir "$T/c" >/dev/null 2>&1
    [ $status -eq 0 ] || echo "layout: TEST_PARTITIONS=${KVD_CLUSTER_PARTITIONS:-1}"
    [ -z "$why" ] || echo "FAILED: $why" # again, behind the logs, where it is looked for
    [ -z "$port_lock" ] || rm -f "$port_lock"
    if [ $status -ne 0 ] && [ -n "${KEEP_FAILED:-}" ]; then mv "$T" "$KEEP_FAILED/"; fi
    rm -rf "$T"
    exit $status
}
trap cleanup EXIT
trap 'exit 130' INT TERM
die() {
    why=$*
    echo "FAILED: $why"
    exit 1
}
expect() { # WHAT WANT GOT
    [ "$2" = "$3" ] || die "$1: want '$2', got '$3'"
    echo "ok: $1"
}
expect_nothing() { # WHAT COMMAND..: it succeeds and prints nothing. One that fails prints nothing too.
    silent_what=$1
    shift
    silent_output=$("$@" 2>"$T/silent.err") || die "$silent_what: exit $?: $(cat "$T/silent.err")"
    expect "$silent_what" '' "$silent_output"
}
is_same_on() { # COMMAND NODE..: COMMAND NODE prints something, and the same for each NODE
    same_command=$1 same_first=$("$1" "$2")
    shift 2
    [ -n "$same_first" ] || return 1
    for same_node; do [ "$("$same_command" "$same_node")" = "$same_first" ] || return 1; done
}
# Before 1.7, jq -e succeeds without input, and so behind any command that has failed. Give -e in the first argument.
jq() {
    case $1 in -e | -e[a-z] | -[a-z]e) ;; *) command jq "$@"; return ;; esac
    jq_output=$(command jq "$@")
    jq_status=$?
    [ -n "$jq_output" ] || return 4
    printf '%s\n' "$jq_output"
    return $jq_status
}
# Bounds on rates and latencies need an idle machine, so only `make bench` checks them, in tests tagged `timed`.
untimed() { [ "${TEST_MODE:-quick}" != bench ]; }
is_quick() { [ "${TEST_MODE:-quick}" = quick ]; }
sized() { # QUICK FULL [SANITIZED]: prints the size for `make test`, or that for the longer runs
    if is_quick; then echo "$1"; elif [ -n "${SANITIZED:-}" ]; then echo "${3-$2}"; else echo "$2"; fi
}
has_valkey() { # Valkey is the reference for replies
    valkey=$(sh tools/deps valkey) || ! echo "skipped: no Valkey 9.1 to compare with; see docs/dev/testing.md"
}
needs_redis_py() { # without it the test ends; importing it would take a tenth of a second
    /usr/bin/python3 -c 'import importlib.util as u; exit(not u.find_spec("redis"))' ||
        { echo "skipped: no redis-py here"; exit 0; }
}
start_valkey() { # HOST PORT [OPTION..]; without it the test ends
    has_valkey || exit 0
    valkey_host=$1 valkey_port=$2
    shift 2
    mkdir -p "$T/valkey"
    "$valkey" --bind "$valkey_host" --port "$valkey_port" --save '' --dir "$T/valkey" "$@" >"$T/valkey.log" 2>&1 &
    started="$started $!"
    until_ok 10 redis-cli -h "$valkey_host" -p "$valkey_port" ping || die "Valkey does not start"
}
start_redis_8() { # PORT; without Redis 8.8 the test ends
    redis_8=$(sh tools/deps redis) || { echo "skipped: no Redis 8.8; see docs/dev/testing.md"; exit 0; }
    mkdir -p "$T/redis"
    "$redis_8" --bind 127.0.0.1 --port "$1" --save '' --dir "$T/redis" >"$T/redis.log" 2>&1 &
    started="$started $!"
    until_ok 10 redis-cli -p "$1" ping || die "Redis does not start"
}
pace() { # in a background client's loop: leaves the processor to the other tests of `make test`
    ! is_quick || sleep 0.1
}
# For tests about users and not about hashing: the real cost is 0.15 s for each new password and each first login.
use_cheap_passwords() {
    [ -e "$B/cheap_passwords.so" ] || die "no $B/cheap_passwords.so, run make tests-built"
    LD_PRELOAD=$(realpath "$B/cheap_passwords.so")
    export LD_PRELOAD
}
cluster() {
    verb=$1
    shift
    BUILD=$B tools/cluster "$verb" --dir "$T/c" "$@"
}
start_with_disk_faults() { # NODE FILE [SECONDS]: tests/shim/disk_fault.c says what to write into the file
    [ -e "$B/disk_fault.so" ] || die "no $B/disk_fault.so, run make tests-built"
    env LD_PRELOAD="$(realpath "$B/disk_fault.so")" DISK_FAULT_DIR="$T/c/node-$1/data" DISK_FAULT_FILE="$2" \
        BUILD="$B" tools/cluster start --dir "$T/c" "$1" ${3:+--timeout "$3"} >/dev/null
}
kvctl() { "$B/kvctl" --cluster "$T/c/cluster.json" "$@"; }
# kvctl takes its map from any node, and nodes learn of a change one by one.
has_partitions() { # KEYSPACE COUNT NODE..: in the map of each NODE
    mapped_keyspace=$1 mapped_count=$2
    shift 2
    for mapped_node; do
        "$B/kvctl" --addr "127.0.0.$mapped_node:$N" --key "$T/c/client.key" --keyspace "$mapped_keyspace" \
            explain get k -o json | jq -e ".asked + .pruned | length == $mapped_count" >/dev/null || return 1
    done
}
# Whether doctor, asked through KVCTL, lists CHECK with a command, or a risky one, that begins so.
doctor_finds() { # KVCTL CHECK COMMAND
    "$1" doctor -o json | jq -e --arg check "$2" --arg command "$3" \
        'any(.findings[]; .check == $check and any(.command, .risky_command // empty; startswith($command)))' >/dev/null
}
# For tests of two-phase commit, and those that name the partitions of `default`: transactions would merge them.
pin() { kvctl keyspace alter default --layout pinned --timeout 30s >/dev/null || die "default cannot be pinned"; }
# The balancer moves replicas only to nodes that are not cordoned. A partition that it moves has one replica more
# meanwhile, and takes no other job.
cordon() { for cordoned; do kvctl node cordon "$cordoned" >/dev/null || die "cordon $cordoned"; done; } # NODE..
uncordon() { for cordoned; do kvctl node uncordon "$cordoned" >/dev/null || die "uncordon $cordoned"; done; } # NODE..
crossed() { # NODE..: fails the test unless they have coordinated transactions across partitions since they started
    for crossed_node in "$@"; do kvctl node show "$crossed_node" -o json; done |
        jq -se 'map(.transactions_crossed) | add > 0' >/dev/null || die "no transaction has crossed partitions"
}
# shellcheck disable=SC2120 # the options are optional
rows_seen_once() { kvctl scan --prefix row -o json "$@" | jq -r .key | sort | uniq -u | wc -l; } # [OPTION..]
# How many entries all groups have committed: what a load moves.
commits() { kvctl status -o json 2>/dev/null | jq '[.groups[].commit] | add'; }
committed_beyond() { [ "$(commits)" -gt "$1" ]; }
# Three voters in each group, as NODE sees them, and nobody in between: a joint configuration still needs a majority
# with the replica that is lost, and so every other node. The cluster says how many groups there are: load splits them.
settled() { # NODE
    { kvctl status -o json; kvctl node show "$1" -o json; } 2>/dev/null | jq -se '
        length == 2 and (.[0].groups | length) > 1 and (map([.groups[].id] | sort) | .[0] == .[1]) and
        all(.[1].groups[]; [.replicas[].role] == ["voter", "voter", "voter"])' >/dev/null
}
led_as_preferred() { kvctl node show 1 -o json | jq -e '.groups | all(.leader == .replicas[0].node)' >/dev/null; }
has_saved_after() { # NODE SECOND
    kvctl put poke "$2" >/dev/null && redis-cli -h "127.0.0.$1" -p "$P" bgsave >/dev/null &&
        [ "$(redis-cli -h "127.0.0.$1" -p "$P" lastsave)" -gt "$2" ]
}
checkpoint_on() { # NODE
    until_ok 30 has_saved_after "$1" $(($(date +%s) + 1)) || die "node $1 makes no checkpoint"
}
rot_byte() { # FILE OFFSET: ones, or zeros where ones stand
    rotten='\0377'
    [ "$(od -An -tu1 -j "$2" -N 1 "$1" | tr -d ' ')" != 255 ] || rotten='\0000'
    printf %b "$rotten" | dd of="$1" bs=1 seek="$2" conv=notrunc 2>/dev/null || die "no rot in $1"
}
# Waits until a command succeeds, at most SECONDS: a limit for what hangs, not a measure. It asks often at first, then
# less so: to ask takes more of a processor than what is waited for, and other tests run meanwhile.
until_ok() { # SECONDS COMMAND...
    read_uptime
    end=$((uptime_ms + $1 * 1000)) often=$((uptime_ms + 500)) seldom=$((uptime_ms + 3000))
    shift
    while ! "$@" >"$T/last-try" 2>&1; do
        read_uptime
        if [ $uptime_ms -ge "$end" ]; then
            tail -n 3 "$T/last-try" | command cut -c 1-400 | sed 's/^/last try: /' >&2
            return 1
        fi
        # there is no event across processes to wait for
        sleep "0.$((uptime_ms < often ? 1 : uptime_ms < seldom ? 2 : 4))"
    done
}
read_uptime() { # sets uptime_ms
    read -r uptime_ms _ </proc/uptime
    uptime_ms=${uptime_ms%.*}${uptime_ms#*.}0
}
# Has the process ended, though perhaps nobody has asked yet how?
ended() { # PID
    case $(sed 's/.*) //; s/ .*//' "/proc/$1/stat" 2>/dev/null) in '' | Z | X) ;; *) return 1 ;; esac
}
# Judges a duration by its median: FEW rounds of COMMAND, each of which sets `took` in ms, and where those are
# over BOUND, since a machine with other work stretches some, MANY in all.
median_within() { # WHAT BOUND FEW MANY COMMAND..
    median_of=$1 median_bound=$2 rounds_few=$3 rounds=$3 rounds_many=$4 round=0
    shift 4
    : >"$T/took"
    while [ $round -lt "$rounds" ]; do
        "$@"
        echo "$took" >>"$T/took"
        round=$((round + 1))
        median=$(sort -n "$T/took" | sed -n "$(((round + 1) / 2))p")
        ! untimed && [ $round -eq "$rounds_few" ] && [ "$median" -gt "$median_bound" ] && rounds=$rounds_many
    done
    echo "$median_of: $(tr '\n' ' ' <"$T/took")ms, median $median ms of at most $median_bound ms"
    untimed || [ "$median" -le "$median_bound" ] || die "$median_of: median $median ms is over $median_bound ms"
}
# An import of ROWS rows, and a Redis client at each of NODEs that counts, stopping with the first reply
# that is not the next number. What is done between the two goes on under them.
clients_begin() { # ROWS TIMEOUT_OF_IMPORT NODE..
    awk -v n="$1" 'BEGIN { for (i = 0; i < n; i++) printf "row%06d\tvalue of row %d\n", i, i }' >"$T/rows.tsv"
    import_timeout=$2
    kvctl --timeout "$import_timeout" import "$T/rows.tsv" 2>"$T/import.log" &
    load=$!
    started="$started $load"
    shift 2
    counting=$*
    for node in $counting; do
        count_on "$node" &
        started="$started $!"
    done
    until_ok 10 test -s "$T/rows.tsv.kvprogress" || die "the load does not begin"
}
count_on() { # NODE
    n=0
    while [ ! -e "$T/enough" ]; do
        n=$((n + 1))
        got=$(redis-cli -h 127.0.0."$1" -p "$P" INCR "counter$1")
        [ "$got" = "$n" ] || { echo "$n: $got" >"$T/odd.$1" && break; }
        pace
    done
    echo "$n" >"$T/counted.$1"
}
clients_ended() {
    for node in $counting; do [ -e "$T/counted.$node" ] || return 1; done
}
clients_end() { # WHAT went on meanwhile
    wait "$load" || die "import: $(cat "$T/import.log")"
    : >"$T/enough"
    until_ok 10 clients_ended || die "a client does not come to its end"
    cat "$T"/odd.* 2>/dev/null && die "a Redis client was told something else than the next number"
    echo "ok: every client went on over $1, $(cat "$T"/counted.* | awk '{ n += $1 } END { print n }') commands"
}
# A base port P with P..P+9 unused on this machine, and nobody else's until this test and all that it started
# have ended: tests may run beside each other, and their nodes are away for a while. All of them lie below the
# ports that the kernel gives to connections, and so does the replica port P+10005.
reserve_ports() {
    tries=0
    while [ $tries -lt 300 ]; do
        tries=$((tries + 1))
        P=$((20000 + $(od -An -N2 -tu2 /dev/urandom) % 276 * 10))
        port_lock=/tmp/kvd-test-port-$P
        true 2>/dev/null 8>"$port_lock" || continue # another user's
        exec 8>"$port_lock"
        # Who had it removes the file before letting go: what is locked must be what is there.
        flock -n 8 && [ /dev/fd/8 -ef "$port_lock" ] || continue
        are_unused "$P" && return
        rm -f "$port_lock"
    done
    port_lock=
    die "no ten free ports in $tries tries"
}
are_unused() { # P: to P+9
    awk -v p="$1" 'BEGIN { for (i = 0; i < 10; i++) ours[sprintf("%04X", p + i)] }
        { n = split($2, at, ":"); if (at[n] in ours) used = 1 }
        END { exit used }' /proc/net/tcp /proc/net/tcp6 2>/dev/null
}
reserve_ports
N=$((P + 1)) # native
