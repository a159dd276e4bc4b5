#!/bin/sh
# A backup that cannot fit on the disk is refused before a key is deleted, and a smaller one is restored.
if [ -z "${KVD_TEST_NAMESPACE:-}" ]; then
    unshare -rm mount -t tmpfs none /mnt 2>/dev/null || {
        echo "skipped: no user namespaces here, so no file system of our own"
        exit 0
    }
    exec env KVD_TEST_NAMESPACE=1 unshare -rm sh "$0" "$@"
fi
. "$(dirname "$0")/lib.sh"
let_go() {
    status=$?
    umount -l "$T/small"
    (exit $status)
    cleanup
}
target() { "$B/kvctl" --addr 127.0.0.1:$((P + 6)) --key "$T/small/d/client.key" "$@"; }

cluster up --nodes 1 --base-port "$P" >/dev/null || die "the source does not start"
kvctl put restored 1 >/dev/null || die "put"
kvctl backup create "$T/little" >/dev/null || die "backup"
for n in $(seq 50); do echo "setrange large$n 900000 x"; done | redis-cli -p "$P" >/dev/null
kvctl backup create "$T/large" >/dev/null || die "backup"

mkdir "$T/small"
mount -t tmpfs -o size=40m none "$T/small" || die "mount"
trap let_go EXIT
KVD_STORAGE_RESERVE=8MiB KVD_STORAGE_SEGMENT_MAX=4MiB KVD_STORAGE_MEMTABLE=1MiB \
    "$B/kvd" --node-data "$T/small/d" --resp-port $((P + 5)) --native-port $((P + 6)) 2>>"$T/kvd.log" &
started="$started $!"
until_ok 30 target put mine kept || die "the target does not start"
target backup restore "$T/large" --force --timeout 3s 2>"$T/why"
expect "too large a backup is refused, and deletes nothing" "4 kept" "$? $(target get mine -o raw)"
grep -q 'lack room' "$T/why" || die "the cause is not named: $(cat "$T/why")"
target backup restore "$T/little" --force >/dev/null || die "a backup that fits is refused"
expect "one that fits is restored" 1 "$(target get restored -o raw)"
