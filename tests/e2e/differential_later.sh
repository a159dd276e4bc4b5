#!/bin/sh
# Compares the replies to commands_later.txt with those of each Valkey or Redis that has SET IFEQ: the servers on PATH,
# and the programs that REDIS_SERVERS lists, separated by colons.
. "$(dirname "$0")/lib.sh"
command -v redis-cli >/dev/null || { echo "skipped: no redis-cli here"; exit 0; }
"$B/kvd" --node-data "$T/d" --resp-port "$N" --native-port $((N + 1)) 2>"$T/kvd.log" &
started="$started $!"
until_ok 10 sh -c "redis-cli -p $N set ready yes | grep -q OK" || die "kvd does not serve within 10 s"

echo 'shape | HELLO* | the servers have other names and versions' >"$T/exceptions"
compared=0 IFS=:
# shellcheck disable=SC2086 # a list
set -- redis-server valkey-server ${REDIS_SERVERS:-}
unset IFS
for server in "$@"; do
    command -v "$server" >/dev/null || continue
    directory=$(mktemp -d "$T/server.XXXXXX") || die "mktemp"
    "$server" --bind 127.0.0.1 --port "$P" --save '' --appendonly yes --appendfsync always --dir "$directory" \
        >"$T/server.log" 2>&1 &
    pid=$!
    started="$started $pid"
    until_ok 10 redis-cli -p "$P" ping || die "$server does not answer"
    if ! redis-cli -p "$P" SET probe 1 IFEQ 0 | grep -q ERR; then
        lacking='^#'
        redis-cli -p "$P" DELIFEQ probe 0 | grep -q ERR && lacking='^DELIFEQ'
        grep -v "$lacking" tests/e2e/commands_later.txt >"$T/commands"
        "$B/differential" "127.0.0.1:$P" "127.0.0.1:$N" "$T/commands" "$T/exceptions" 0 ||
            die "$server answers otherwise"
        compared=$((compared + 1))
    fi
    kill "$pid"
    wait "$pid"
done
[ "$compared" -gt 0 ] || echo "skipped: no Valkey or Redis here has SET IFEQ"
