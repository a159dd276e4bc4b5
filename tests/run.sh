#!/bin/bash
# The test runner. Prints a line for each test, with its duration and the CPU time of all its processes. Then it prints
# the output of each failure with the command that repeats it, and last "N passed, N failed, N skipped".
# A test declares how it runs in a comment of its own file, such as "# test: soak alone". One that leaves out any of its
# checks prints a line "skipped: WHY", and counts as skipped.
set -u
cd "$(dirname "$0")/.." || exit 1

usage() {
    cat <<'TEXT'
usage: tests/run.sh [--mode quick|soak|bench|compat] [--list | --targets] [NAME..]
  NAME       a test (failover, e2e/failover, test_log), which runs in any mode, or a folder (e2e, unit/storage)
  --list     print the selected tests with their tags
  --targets  print the make targets that they need
tags:
  quick         runs in `make test` and `make soak`; the default
  soak          runs in `make soak` only
  compat        runs in `make compat` only; tests/release.sh provides the programs of the last release
  timed         also runs in `make bench`, where its bounds on rates and latencies apply
  alone         no other test runs beside it
  long          starts first, so that it does not finish last
  memory        has checks of memory that a sanitizer weakens or prevents, so CI also runs it without one
  no-sanitizer  is left out when SANITIZED is set; only a test of the soak may have this tag
  tsan=quick    has its sizes of `make test` under ThreadSanitizer, where nodes are too slow for the others
  tsan=never    is left out under ThreadSanitizer
  seconds=N     its time limit, instead of TEST_SECONDS (300)
environment: BUILD (build), JOBS, E2E_JOBS, TEST_SEED (1), E2E_SKIP (names to leave out),
  TEST_PARTITIONS (1 or 8, for the clusters of end-to-end tests; by default the seed chooses for each test)
TEXT
}
die() {
    echo "tests/run.sh: $*" >&2
    exit 2
}
has() { [[ " $1 " == *" $2 "* ]]; } # WORDS WORD

run_one() { # NAME OUT SECONDS COMMAND..: writes the output to OUT and the exit code to OUT.status
    local name=$1 out=$2 limit=$3 start=${EPOCHREALTIME//[!0-9]/} status result cpu_ms=0
    shift 3
    if [ -n "${SANITIZED:-}" ]; then # a test need not notice how a node ends, so what counts is what sanitizers write
        local to=log_path=$out.report
        export ASAN_OPTIONS=${ASAN_OPTIONS:-}:$to TSAN_OPTIONS=${TSAN_OPTIONS:-}:$to
        export UBSAN_OPTIONS=${UBSAN_OPTIONS:-}:$to:print_summary=1 # beside GCC's ASan, only that line gets there
    fi
    # timeout signals a process group of its own. A shell cleans up only once the command that it waits for has ended.
    # Linux shares the cores among sessions first. In one session, the clients of all tests would get one node's share.
    TEST_MARK=$out setsid "$BUILD/cpu_time" "$out.cpu" timeout --kill-after=20 "$limit" "$@" >"$out" 2>&1 &
    trap 'kill $! && wait; exit 143' TERM
    wait $!
    status=$?
    if [ $status = 137 ]; then # it was killed before it had stopped its nodes
        grep -lzxsF "TEST_MARK=$out" /proc/[0-9]*/environ | tr -dc '0-9\n' | xargs -r kill -9 2>/dev/null
    fi
    if [ $status = 0 ] && grep -aq '^skipped' "$out"; then status=skipped; fi
    if grep -qsE '(SUMMARY|ERROR|WARNING): [A-Za-z]+Sanitizer:|runtime error: ' "$out".report.*; then status=report; fi
    case $status in
    0) result=ok ;;
    skipped) result=skipped ;;
    report) result="FAILED (a sanitizer reports)" ;;
    124 | 137) result="FAILED (not finished in $limit s)" ;;
    *) result="FAILED (exit $status)" ;;
    esac
    echo "$status" >"$out.status"
    {
        read -r cpu_ms <"$out.cpu"
        printf '%-52s %7d ms %7d ms CPU  %s\n' "$name" $(((${EPOCHREALTIME//[!0-9]/} - start) / 1000)) "$cpu_ms" "$result"
        if [ "$TEST_MODE" = bench ]; then sed 's/^/    /' "$out"; else grep -a '^skipped' "$out"; fi
    } >"$out.line"
    cat "$out.line" # one write, because other tests print too
}

catalog() { # prints "NAME FILE" for every test
    echo layers tools/layers.sh
    echo sim/seeds tests/sim/seeds.sh
    echo sim/searches tests/sim/searches.sh
    find tests/unit -name 'test_*.c' | sort | sed -E 's|^tests/(.*)\.c$|\1 &|'
    printf '%s\n' tests/e2e/*.sh | sed -E '\|/lib[._]|d; s|^tests/(.*)\.sh$|\1 &|'
}

is_in_mode() { # TAGS
    case $mode in
    quick) ! has "$1" soak && ! has "$1" compat ;;
    soak) ! has "$1" compat ;;
    bench) has "$1" timed ;;
    compat) has "$1" compat ;;
    esac
}

is_selected() { # NAME TAGS; records in `matched` which arguments selected it
    local want short selected=1
    [ ${#wanted[@]} -gt 0 ] || { is_in_mode "$2"; return; }
    for want in "${wanted[@]}"; do
        short=${want#tests/} short=${short%.sh} short=${short%.c} short=${short%/}
        if [[ /$1 == */"$short" ]] || { [[ $1 == "$short"/* ]] && is_in_mode "$2"; }; then
            matched+=" $want" selected=0
        fi
    done
    return $selected
}

select_tests() { # prints "NAME FILE TAGS.."
    local name file tags tag want matched=''
    local known_tags='quick|soak|compat|timed|alone|long|memory|no-sanitizer'
    known_tags+='|tsan=quick|tsan=never|seconds=[0-9]+'
    local -A tags_of
    while IFS=: read -r file _ tags; do
        tags=${tags# } && tags_of[$file]=${tags% \*/}
    done < <(catalog | cut -d ' ' -f 2 | xargs grep -H -m 1 -E '^(#|/\*) test: ')
    while read -r name file; do
        tags=${tags_of[$file]:-}
        for tag in $tags; do
            [[ $tag =~ ^($known_tags)$ ]] || die "$file: unknown tag '$tag', see --help"
        done
        ! has "$tags" no-sanitizer || has "$tags" soak || die "$file: every test of make test must run under ASan"
        is_selected "$name" "$tags" || continue
        has "${E2E_SKIP:-}" "${name#e2e/}" && continue
        [ -n "${SANITIZED:-}" ] && has "$tags" no-sanitizer && continue
        [ "${SANITIZED:-}" = thread ] && has "$tags" tsan=never && continue
        echo "$name $file $tags"
    done < <(catalog)
    for want in "${wanted[@]}"; do
        has "$matched" "$want" || die "no test named '$want'; tests/run.sh --mode soak --list prints the names"
    done
}

enqueue() { # NAME FILE TAGS
    local queue=e2e command="sh $2" limit=${TEST_SECONDS:-300} out=$work/${1//\//.}
    [[ $1 == e2e/* ]] || queue=cpu
    [[ $1 != unit/* ]] || command=$BUILD/$1
    [[ ! $3 =~ seconds=([0-9]+) ]] || limit=${BASH_REMATCH[1]}
    if [ "${SANITIZED:-}" = thread ] && has "$3" tsan=quick; then command="env TEST_MODE=quick $command"; fi
    if has "$3" long; then queue+=.long; fi
    if has "$3" alone || [ "$mode" = bench ]; then queue=alone; fi
    echo "$1 $out $limit $command" >>"$work/$queue"
}

start_queue() { # QUEUE JOBS: in a process group of its own, so that a signal can end all of it
    cat "$work/$1.long" "$work/$1" 2>/dev/null | tee -a "$work/started" >"$work/$1.all"
    setsid xargs -r -a "$work/$1.all" -P "$2" -L 1 bash tests/run.sh --one &
    running+=($!)
}

finish_queues() {
    wait
    running=()
}

report() { # [interrupted]; otherwise a test without a result has failed
    local name out command status passed=0 failed=0 skipped=0
    while read -r name out _ command; do
        status=$(cat "$out.status" 2>/dev/null) || [ $# -eq 0 ] || continue
        [ "$status" != 0 ] || { passed=$((passed + 1)) && continue; }
        [ "$status" != skipped ] || { skipped=$((skipped + 1)) && continue; }
        failed=$((failed + 1))
        printf '\n== %s: exit %s\n' "$name" "${status:-unknown}"
        { grep -a -m 1 -B 20 '^FAILED: ' "$out"; tail -n 40 "$out"; head -qn 70 "$out".report.* 2>/dev/null; } |
            sed 's/^/    /'
        echo "again: TEST_MODE=$mode TEST_SEED=$TEST_SEED" ${TEST_PARTITIONS:+"TEST_PARTITIONS=$TEST_PARTITIONS"} \
            "BUILD=$BUILD $command"
    done <"$work/started"
    echo "${1:+$1: }$passed passed, $failed failed, $skipped skipped"
    [ $failed -eq 0 ]
}

interrupt() {
    [ ${#running[@]} -eq 0 ] || kill -TERM -- "${running[@]/#/-}" 2>/dev/null
    finish_queues
    report interrupted
    exit 143
}

mode=quick action=run wanted=() running=()
while [ $# -gt 0 ]; do
    case $1 in
    --one) shift && run_one "$@"; exit 0 ;;
    --mode) mode=${2:-} && shift ;;
    --list | --targets) action=${1#--} ;;
    -h | --help) usage && exit 0 ;;
    -*) die "unknown option $1, see --help" ;;
    *) wanted+=("$1") ;;
    esac
    shift
done
has "quick soak bench compat" "$mode" || die "--mode is quick, soak, bench or compat"
unset T MAKEFLAGS MAKELEVEL # inherited from make
export BUILD=${BUILD:-build} TEST_MODE=$mode TEST_SEED=${TEST_SEED:-1}
export CK_TIMEOUT_MULTIPLIER=${CK_TIMEOUT_MULTIPLIER:-10} # Check's time limits only have to catch hangs
tests=$(select_tests) || exit
[ -n "$tests" ] || die "no test is selected"
case $action in
list) cut -d ' ' -f 1,3- <<<"$tests" ;;
targets)
    echo "$BUILD/cpu_time"
    awk -v build="$BUILD" '{ print /^unit/ ? build "/" $1 : /^sim/ ? build "/kvsim" : "e2e-built" }' <<<"$tests"
    ;;
run)
    work=$(mktemp -d "${TMPDIR:-/tmp}/kvd-run.XXXXXX") || exit 1
    trap 'rm -rf "$work"' EXIT
    trap interrupt INT TERM
    while read -r name file tags; do enqueue "$name" "$file" "$tags"; done <<<"$tests"
    jobs=${JOBS:-$(nproc)}
    # Simulated clusters spend a third of their time in page faults, unless malloc takes huge pages and keeps them.
    keep=glibc.malloc.trim_threshold=$((1 << 30)):glibc.malloc.mmap_threshold=$((32 << 20))
    GLIBC_TUNABLES=glibc.malloc.hugetlb=1:$keep start_queue cpu "$jobs"
    [ -z "${SANITIZED:-}" ] || finish_queues # sanitized nodes leave no idle time for others to use
    # At quick sizes these wait for nodes most of the time. At full sizes they keep a core busy.
    if [ "$mode" = soak ]; then e2e_jobs=$jobs; else e2e_jobs=$((3 * jobs)); fi
    start_queue e2e "${E2E_JOBS:-$e2e_jobs}"
    finish_queues
    start_queue alone 1
    finish_queues
    report
    ;;
esac
