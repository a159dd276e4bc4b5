#!/bin/sh
# Closed standard streams, full outputs and unusable paths: no program crashes, each error names its cause, and the
# exit code is that of the cause.
. "$(dirname "$0")/lib.sh"
export LC_ALL=C
"$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" <&- >&- 2>&- &
node=$!
started=$node
ctl() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" "$@"; }
fails() { # CODE MESSAGE COMMAND..
    code=$1 message=$2
    shift 2
    "$@" 2>"$T/err"
    got=$?
    [ "$got" = "$code" ] && grep -q -- "$message" "$T/err" ||
        die "$*: want $code and '$message', got $got and '$(cat "$T/err")'"
    [ "$(grep -c -- "$message" "$T/err")" = 1 ] || die "$*: says it twice: $(cat "$T/err")"
}
full() { "$@" >/dev/full; }
no_stdout() { "$@" >&-; }
no_stdin() { "$@" <&-; }
small_files() { (ulimit -f 1 && export LLVM_PROFILE_FILE=/dev/null && "$@"); } # no room for coverage counters
until_ok 20 ctl ready || die "the node does not start without its streams"

# ---- closed streams ----
for fd in 0 1 2; do expect "descriptor $fd of the node" /dev/null "$(readlink "/proc/$node/fd/$fd")"; done
ctl put k "$(printf %05000d 1)" <&- >/dev/null || die "put without stdin"
ctl put small v <&- 2>&- >/dev/null || die "put without stdin and stderr"
expect "export without stderr" "small	v" "$(ctl export "$T/rows" --prefix s 2>&- && cat "$T/rows")"
for command in 'put k -' 'import -' 'txn -' passwd ''; do
    # shellcheck disable=SC2086 # words
    fails 2 'stdin: Bad file descriptor' no_stdin ctl $command
done
"$B/kvbench" --protocol resp --addr "127.0.0.1:$P" --ops 10 <&- >/dev/null || die "kvbench without stdin"

# ---- output that is lost ----
for command in 'get k' 'get small' scan 'export -' status 'status -o json' 'node show 1' 'keyspace list' \
    version --help \
    'completion bash'; do
    # shellcheck disable=SC2086 # words
    fails 1 'stdout.*No space left' full ctl $command
    # shellcheck disable=SC2086 # words
    fails 1 'stdout.*Bad file descriptor' no_stdout ctl $command
done
for command in 'kvd --version' 'kvd --help-config' 'kvd --check-config' "kvd --show-key $T/d/node.key" 'kvlog --help' \
    'kvbench --help'; do
    # shellcheck disable=SC2086 # words
    fails 1 'stdout.*No space left' full "$B"/$command
done
fails 1 'No space left' ctl export /dev/full
fails 1 'File too large' small_files ctl export "$T/large"
fails 1 'File too large' small_files ctl backup create "$T/backup"

# ---- paths ----
for command in import export txn 'saga run' 'history check' 'backup create' 'backup verify' 'backup restore'; do
    # shellcheck disable=SC2086 # words
    fails 2 'No such file' ctl $command "$T/none/file"
    # shellcheck disable=SC2086 # words
    fails 2 'Not a directory' ctl $command "$T/rows/file"
    # shellcheck disable=SC2086 # words
    [ "${command% *}" = backup ] || fails 2 'Is a directory' ctl $command "$T/d"
done
fails 2 'Not a directory' ctl backup verify "$T/rows"
fails 2 'Is a directory' "$B/kvctl" --cluster "$T/d" get k
fails 5 'Is a directory' "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d" get k
fails 5 'Not a directory' "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/rows/key" get k
kvd() { timeout 20 "$B/kvd" --node-data "$T/e" --resp-port $((P + 5)) --native-port $((P + 6)) "$@"; }
fails 2 'Is a directory' kvd --config "$T/d"
fails 1 'Is a directory' kvd --node-key "$T/d"
fails 1 'Is a directory' kvd --show-key "$T/d"
fails 1 'none/key: No such file' kvd --make-key "$T/none/key"
fails 1 'Not a directory' kvd --node-data "$T/rows"
fails 1 "port $P: address in use" kvd --resp-port "$P"
fails 1 'Not a directory' "$B/kvlog" verify "$T/rows"

kill "$node"
wait "$node"
expect "the node stops cleanly" 0 $?
