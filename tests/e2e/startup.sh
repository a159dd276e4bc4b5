#!/bin/sh
# Every failure at start-up ends with exit code 1 and one line that names the cause.
# test: memory
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
fails() { # TEXT RLIMIT OPTION..
    text=$1 limit=$2
    shift 2
    # Without capabilities, file permissions bind root too.
    drop=
    [ "$(id -u)" != 0 ] || drop='setpriv --bounding-set=-all'
    # shellcheck disable=SC2086 # a command prefix
    timeout 20 $drop prlimit "$limit" "$B/kvd" --log-level error --node-data "$T/e" --resp-port $((P + 5)) \
        --native-port $((P + 6)) "$@" 2>"$T/start.log"
    expect "exit code with: $text" 1 $?
    expect "lines" 1 "$(wc -l <"$T/start.log")"
    grep -qi "^kvd: .*$text" "$T/start.log" || die "not told: $text"
}
any=--core=0
node_start --node-data "$T/e"
node_stop
node_start --node-data "$T/two" --workers 2
node_stop
[ ! -e "$T/two/worker-1" ] && [ ! -e "$T/two/workers" ] || die "the setting workers has made a second store"
node_start
for port in native-port resp-port resp-cluster-port; do
    fails "port $P: address in use" $any --$port "$P"
    fails "port $P: address in use" $any --$port "$P" --node-data "$T/new"
done
[ ! -e "$T/new/identity" ] || die "a first start that could not listen has initialised its directory"
fails "in use by another process" $any --node-data "$T/d"
fails "no such file or directory" $any --node-data "$T/missing/d"
fails "not a directory" $any --node-data "$T/kvd.log"
echo nonsense >"$T/bad.key" && chmod 600 "$T/bad.key"
fails "not a key file" $any --node-key "$T/bad.key"
if [ -z "${SANITIZED:-}" ]; then # no room for shadow memory
    cp -r "$T/e" "$T/huge" && truncate -s 5G "$T/huge/state/data.mdb"
    fails "address space.*ulimit" --as=4000000000 --node-data "$T/huge"
    rm -r "$T/huge"
fi
fails "limit on open files is 20" --nofile=20
LLVM_PROFILE_FILE=/dev/null fails "file size limit" --fsize=100000 --node-data "$T/small" # no room for counters
for file in "$T/e" "$T/e/node.key" "$T/e/identity" "$T/e/state" "$T/e/state/data.mdb" "$T"/e/log-*; do
    mode=$(stat -c %a "$file")
    chmod 0 "$file"
    fails "permission denied" $any
    chmod "$mode" "$file"
done
node_stop

node_start --storage-map 16MiB --storage-memtable 4MiB
head -c 1000000 /dev/urandom >"$T/value"
written=0
map_is_full() { written=$((written + 1)) && cli -x set "k$written" <"$T/value" | grep -q '^MISCONF.*storage.map'; }
until_ok 30 map_is_full || die "a full map is not named: $(cli set k v)"
expect "reads go on" 1000000 "$(cli strlen k1)"
