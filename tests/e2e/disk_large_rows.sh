#!/bin/sh
# Small entries that write large rows are committed before the disk is found full. Their checkpoints must leave the room
# that the checkpoint of a FLUSHALL needs.
# test: soak
if [ -z "${KVD_TEST_NAMESPACE:-}" ]; then
    unshare -rm mount -t tmpfs none /mnt 2>/dev/null || {
        echo "skipped: no user namespaces here, so no file system of our own"
        exit 0
    }
    exec env KVD_TEST_NAMESPACE=1 unshare -rm sh "$0" "$@"
fi
. "$(dirname "$0")/lib.sh"
export KVD_MEMORY=64MiB KVD_STORAGE_RESERVE=8MiB KVD_STORAGE_SEGMENT_MAX=4MiB
let_go() {
    status=$?
    umount -l "$T/c"
    (exit $status)
    cleanup
}
cli() { redis-cli -h 127.0.0.1 -p "$P" "$@"; }
is_full() { cli set probe v | grep -q 'the device is full'; }
flushes() { [ "$(cli flushall)" = OK ]; }
takes_writes() { [ "$(cli set '{a}small' v)" = OK ]; }

mkdir "$T/c" || die "mkdir"
mount -t tmpfs -o size=150m none "$T/c" || die "mount"
trap 'cluster kill all >/dev/null 2>&1; let_go' EXIT
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
# The rows of 1 MB nearly fill the disk; those of 100 kB would take whatever is left.
for size in 1000000 100000; do head -c $size /dev/urandom | cli -x set "{a}of$size" >/dev/null; done
awk 'BEGIN { for (i = 0; i < 400; i++) printf "COPY {a}of%d {a}%d\r\n", (i < 125 ? 1000000 : 100000), i }' |
    cli --pipe >"$T/pipe" 2>&1
until_ok 20 is_full || die "the disk does not fill: $(tail -n 1 "$T/pipe")"
until_ok 30 flushes || die "FLUSHALL: $(cli flushall)"
until_ok 20 takes_writes || die "no writes after FLUSHALL: $(df -k "$T/c" | tail -n 1)"
expect DBSIZE 1 "$(cli dbsize)"
echo "ok: writable again after FLUSHALL"
