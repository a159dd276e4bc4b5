#!/bin/sh
# Commands on collections over the limits of one log entry, against redis-server; a backup of what they have written.
. "$(dirname "$0")/lib.sh"
command -v redis-server >/dev/null || { echo "skipped: no redis-server here"; exit 0; }
export P KVD_MEMORY=256MiB KVD_LIMIT_OUTPUT=18MiB
"$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>>"$T/kvd.log" &
started=$!
redis-server --bind 127.0.0.1 --port $((P + 8)) --save '' --dir "$T" >"$T/redis.log" 2>&1 &
started="$started $!"
ctl() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" "$@"; }
until_ok 30 ctl ready || die "the node does not start"
until_ok 30 redis-cli -p $((P + 8)) ping || die "redis-server does not start"
py() { /usr/bin/python3 tests/e2e/large_commands.py "$P" $((P + 8)) "$@"; }

ctl keyspace create ranged --partition range >/dev/null || die "keyspace create"
ctl keyspace split ranged --at m >/dev/null || die "split"
py ranged 900 10000 main sorted_sets || die "sorted sets"
py ranged 1900 10000 main lists streams || die "lists and streams"
expect "commands that ran in chunks" "COPY LREM RENAME XREADGROUP ZUNIONSTORE" \
    "$(sed -n 's/.* large-command command=\([A-Z]*\).*/\1/p' "$T/kvd.log" | sort -u | xargs)"

# This RENAME stages in the odd generation, since its target exists.
head -c 1000000 /dev/zero | tr '\0' v | redis-cli -p "$P" -r 18 -x RPUSH '{t}new' >/dev/null
printf 'RPUSH {t}live old\nRENAME {t}new {t}live\nRPUSH {t}live last\n' | redis-cli -p "$P" >/dev/null
ctl backup create "$T/backup" 2>"$T/backup.log" || die "backup"
kill -9 "${started%% *}"
wait "${started%% *}" 2>/dev/null
"$B/kvlog" backup "$T/d" "$T/salvaged" 2>"$T/salvage.log" || die "kvlog backup"
for backup in backup salvaged; do
    rm -rf "$T/d"
    "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>>"$T/kvd.log" &
    node=$!
    started="$started $node"
    until_ok 30 ctl ready || die "the node does not start"
    ctl backup restore "$T/$backup" 2>"$T/restore.log" || die "restore of $backup"
    expect "restored from $backup" "19 last" "$(printf 'LLEN {t}live\nLINDEX {t}live -1\n' | redis-cli -p "$P" | xargs)"
    kill -9 "$node"
    wait "$node" 2>/dev/null || true
done
