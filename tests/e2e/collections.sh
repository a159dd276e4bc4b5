#!/bin/sh
# Collections beyond what differential.sh compares: size, limits, splits, restarts, export, import and backup.
. "$(dirname "$0")/lib.sh"
start() {
    "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>>"$T/kvd.log" &
    started=$!
    until_ok 30 ctl ready || die "the node does not start"
}
crash() {
    kill -9 "$started"
    wait "$started" 2>/dev/null
    started=
}
ctl() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" "$@"; }
py() { /usr/bin/python3 tests/e2e/collections_check.py "$P" "$@"; }
digest() { P=$P /usr/bin/python3 -B tests/e2e/collections_digest.py "$1"; } # KEYSPACE
same() { expect "$1" "$want" "$(digest "$2")"; }

start
py check || die "collections_check.py"

ctl keyspace create ranged --partition range >/dev/null || die "keyspace create"
py fill ranged || die "fill"
want=$(digest ranged) || die "digest"
long=$(printf '%0200d' 0)
for at in a ab hash zset; do ctl keyspace split ranged --at "$at" >/dev/null || die "split at $at"; done
ctl keyspace split ranged --at "${long}1" >"$T/err" 2>&1 && die "a split divided a collection"
grep -q 'divide a collection' "$T/err" || die "split: $(cat "$T/err")"
grep -q 'is running' "$T/err" && die "the refused split goes on: $(cat "$T/err")"
same "splits keep elements with their keys" ranged
ctl keyspace split ranged --at "x$long" >/dev/null || die "a long split key that divides nothing"
printf 'SELECT ranged\nRPUSH x%s1 v\n' "$long" | redis-cli -p "$P" | grep -q 'cannot hold a collection' ||
    die "a collection was made across a boundary"

for format in tsv jsonl csv; do
    columns=
    [ $format != csv ] || columns=--columns=key,value,expires_at_ms,type
    ctl keyspace create "$format" --partition hash:2 >/dev/null || die "keyspace create"
    ctl --keyspace ranged export "$T/all.$format" $columns -q || die "export"
    for _ in 1 2; do ctl --keyspace "$format" import "$T/all.$format" -q || die "import"; done
    same "export and import as $format, twice" "$format"
done
ctl --keyspace ranged export "$T/all.csv" 2>&1 | grep -q 'next: --columns' || die "CSV drops collections"
printf 'key,value,type\nhash,apple,fruit\n' | ctl --keyspace csv import - --format csv -q 2>"$T/err"
expect "a type that is none is refused: $(head -n 1 "$T/err")" 2 $?
ctl --keyspace ranged -o json scan --prefix hash | grep -q '"type":"hash"' || die "scan names no type"
for row in '"zset","value":["x","m"]' '"hash","value":["odd"]' '"tree","value":["a"]' '"list","value":[1]'; do
    echo "{\"key\":\"hash\",\"type\":$row}" | ctl --keyspace tsv import - -q 2>"$T/err"
    expect "a bad row is refused: $(head -n 1 "$T/err")" 2 $?
done
same "and changes nothing" tsv

# Half of the changes are in the checkpoint and half in the log.
redis-cli -p "$P" BGSAVE >/dev/null
py fill ranged || die "fill again"
want=$(digest ranged) || die "digest"
crash
"$B/kvlog" backup "$T/d" "$T/salvaged" 2>"$T/salvage.log" || die "kvlog backup"
/usr/bin/python3 - "$T"/salvaged/*.rows <<'END' || die "a head does not follow its elements, which a long restore loses"
import struct, sys
ELEMENTS, unfinished, collections = 2, None, 0
for data in (open(path, "rb").read() for path in sys.argv[1:]):
    at = 0
    while at < len(data):
        key_size, data_size = struct.unpack_from("<II", data, at)
        key, kind = data[at + 8:at + 8 + key_size], data[at + 8 + key_size]
        assert unfinished in (None, key), unfinished
        collections += unfinished is not None and kind != ELEMENTS
        unfinished = key if kind == ELEMENTS else None
        at += 8 + key_size + data_size
assert unfinished is None and collections > 1
END
start
same "after a crash" ranged
ctl backup create "$T/backup" 2>"$T/backup.log" || die "backup"
crash
for backup in backup salvaged; do
    rm -rf "$T/d"
    start
    ctl backup restore "$T/$backup" 2>"$T/restore.log" || die "restore of $backup"
    same "restored from $backup" ranged
    crash
done
