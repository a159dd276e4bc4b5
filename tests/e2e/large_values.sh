#!/bin/sh
# New keyspaces take values of 8 MiB by default, on every path.
# test: quick tsan=quick
. "$(dirname "$0")/lib.sh"
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s
head -c 6291456 /dev/urandom | base64 -w 0 >"$T/value"
holds() { # WHAT KEYSPACE KEY
    kvctl get "$3" - --keyspace "$2" | cmp -s - "$T/value" || die "$1"
    echo "ok: $1"
}
takes() { # KEYSPACE
    kvctl put large - --keyspace "$1" <"$T/value" >/dev/null || die "$1 refuses 8 MiB"
    holds "$1 takes 8 MiB" "$1" large
}
refuses() { # KEYSPACE BYTES
    head -c $(($2 + 1)) /dev/zero | kvctl put over - --keyspace "$1" 2>&1 | grep -q "$2 bytes" ||
        die "$1 does not name its limit of $2 bytes"
}
create() { kvctl keyspace create "$@" --partition hash:1 >/dev/null || die "keyspace create $1"; }

"$B/kvd" --check-config --storage-segment 2MiB --storage-segment-max 2MiB --limit-output 2MiB \
    --limit-client-memory 8MiB >/dev/null || die "settings that suit values of 1 MiB are refused"

cluster up --nodes "$(sized 1 3)" --base-port "$P" >/dev/null || die "the cluster does not start"
kvctl keyspace alter default --feed 1h >/dev/null || die "no feed"
takes default
refuses default 8388608
create ap --mode ap
takes ap
create siblings --mode ap --conflict siblings
refuses siblings 4194304 # two siblings of 8 MiB could never be merged
P=$P timeout 100 /usr/bin/python3 tests/e2e/large_values.py || die "WebSocket"
redis-cli -p "$P" eval "return redis.call('rename', 'large', 'moved')" 0 >/dev/null
holds "a script moves it" default moved
curl -sf -X PUT --data-binary "@$T/value" "http://127.0.0.1:$((P + 3))/v1/kv/default/http" >/dev/null || die "HTTP"
holds "HTTP stores it" default http
redis-cli -p "$P" -x xadd stream 1-1 field <"$T/value" >/dev/null
kvctl export "$T/rows.rdb" >/dev/null 2>&1 || die "export"
kvctl del http moved stream >/dev/null
kvctl import "$T/rows.rdb" >/dev/null 2>&1 || die "import"
holds "an RDB file brings it back" default moved
expect "and a stream" 1 "$(redis-cli -p "$P" xlen stream)"
kvctl backup create "$T/backup" --keyspace default >/dev/null || die "backup"
kvctl backup restore "$T/backup" --keyspace default --as copy >/dev/null || die "restore"
holds "a backup brings it into a new keyspace" copy moved
cluster down >/dev/null
rm -rf "$T/c"

export KVD_LIMIT_OUTPUT=4MiB
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the node with a small limit.output does not start"
refuses default 2097152
kvctl backup restore "$T/backup" 2>&1 | grep -q 'over the limit here' || die "a restore does not check the limit first"
PYTHONPATH=tests/e2e P=$P /usr/bin/python3 -B - <<'PYTHON' || die "the reply of a transaction, over limit.output"
import time
from resp_lib import Redis
r, value = Redis(), b"v" * 2000000
for words in [("SET", "k", value), ("MULTI",), *[("GET", "k")] * 7, ("INCR", "n")]:
    r(*words)
r.send("EXEC")
r.file.peek(1)
time.sleep(0.5)  # reads nothing while the node looks for slow readers
assert r.read() == [value] * 7 + [1]
PYTHON
