# Sourced by .ci/run and tests/soak.sh, with TEST_SEED set: runs commands as named parts. A part fails if its command
# fails, exceeds its time limit, or leaves a process or a temporary file behind. The closing line counts the tests of
# the parts that end with such a line themselves, and each other part as one test.
# shellcheck shell=bash
passed=0 failed=0 skipped=0
work=$(mktemp -d "${TMPDIR:-/tmp}/kvd-ci.XXXXXX") && mkdir "$work/tmp" || exit 1
# What a part starts inherits the mark, what it writes aside goes to TMPDIR: so nothing is left unseen.
export TEST_SEED TMPDIR=$work/tmp CI_MARK=$work
export NODE_DISABLE_COMPILE_CACHE=1 # npm would keep that cache in TMPDIR
marked() { # processes that run since a part began
    local all=(/proc/[0-9]*/environ)
    grep -lzxsF "CI_MARK=$work" "${all[@]}" | tr -dc '0-9\n'
}
all_end_within() { # SECONDS
    local end=$((SECONDS + $1))
    while [ -n "$(marked)" ]; do
        [ $SECONDS -lt $end ] || return 1
        sleep 0.1
    done
}
left_behind() { # tells what it was, and removes it
    local p signal
    all_end_within 3
    for p in $(marked); do echo "left behind: process $p, $(tr '\0' ' ' <"/proc/$p/cmdline" | cut -c 1-200)"; done
    for signal in TERM KILL; do
        for p in $(marked); do kill -$signal "$p"; done
        all_end_within 10
    done
    find "$TMPDIR" -mindepth 1 -maxdepth 1 -printf 'left behind: %f in TMPDIR\n' -exec rm -rf {} +
}
idler=''
trap '[ -z "$idler" ] || kill "$idler"; left_behind; wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
part() { # NAME SECONDS COMMAND...
    local name=$1 limit=$2 start=$SECONDS log=$work/$1.log result code ok bad left_out
    shift 2
    echo "== $name"
    echo unknown >"$work/code" # it stays if the subshell is killed
    {
        timeout --kill-after=30 "$limit" "$@"
        echo $? >"$work/code"
        left_behind >"$work/left"
        cat "$work/left"
    } 2>&1 | env -u CI_MARK tee "$log" &
    wait $! # and not in the foreground, where a signal would have to wait
    code=$(cat "$work/code")
    case $code in
    0) result=ok ;;
    124 | 137) result="FAILED: not over in $limit s" ;;
    *) result="FAILED: exit $code" ;;
    esac
    [ ! -s "$work/left" ] || [ "$result" != ok ] || result="FAILED: left something behind"
    read -r ok bad left_out < <(tac "$log" | grep -am 1 -Ex '[0-9]+ passed, [0-9]+ failed, [0-9]+ skipped' | tr -d a-z,)
    if [ -z "$ok" ] && [ "$result" = ok ] && grep -aq '^skipped' "$log"; then result=skipped ok=0 left_out=1; fi
    echo "== $name: $result, $((SECONDS - start)) s"
    skipped=$((skipped + ${left_out:-0}))
    if [[ $result != FAILED* ]]; then
        passed=$((passed + ${ok:-1}))
    else
        passed=$((passed + ${ok:-0})) failed=$((failed + (${bad:-0} > 0 ? ${bad:-0} : 1)))
        { printf '\n== %s: %s\n' "$name" "$result" && tail -n 100 "$log"; } >>"$work/failures"
        echo "again: TEST_SEED=$TEST_SEED ${again:-$*}" >>"$work/failures"
    fi
}
when_idle() { # COMMAND...: begins one command on the processor time that the next parts leave. idle_part reports it.
    idle_command=$*
    mkdir "$work/idle"
    # shellcheck disable=SC2016 # the inner shell expands it
    local run='{ echo 19 >/proc/self/autogroup; } 2>/dev/null; "$@"; echo $? >"$0"' # Linux may schedule by session
    env -u CI_MARK TMPDIR="$work/idle" setsid nice -n 19 timeout 5400 sh -c "$run" "$work/idle.code" "$@" \
        >"$work/idle.log" 2>&1 &
    idler=$!
}
idle_part() { # NAME SECONDS: waits for that command
    # shellcheck disable=SC2016
    again=$idle_command part "$1" "$2" sh -c \
        'until [ -s "$0.code" ]; do sleep 0.2; done; cat "$0.log"; exit "$(cat "$0.code")"' "$work/idle"
    [ ! -s "$work/idle.code" ] || idler=''
}
report_parts() { # prints each failure with the command that repeats it, then the counts
    echo "all parts: $SECONDS s"
    [ "$failed" -eq 0 ] || cat "$work/failures"
    echo "$passed passed, $failed failed, $skipped skipped"
    [ "$failed" -eq 0 ]
}
