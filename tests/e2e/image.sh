#!/bin/sh
# `make image`: the unpacked image serves as its own user, with a read-only root, in namespaces of its own.
# test: soak no-sanitizer seconds=900
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_installed.sh
for tool in mmdebstrap umoci; do command -v $tool >/dev/null || { echo "skipped: no $tool" && exit 0; }; done
[ "$(id -u)" = 0 ] && unshare -nm true || { echo "skipped: running the image as its user needs root" && exit 0; }

DEB_DIR=$T IMAGE_DIR=$T in_tree image >"$T/image.log" 2>&1 || die "make image"
mkdir "$T/oci" && tar -C "$T/oci" -xf "$T"/kvd_*.oci.tar || die "the archive"
umoci unpack --image "$T/oci:$("$B/kvd" --version | cut -d ' ' -f 2)" "$T/bundle" || die "umoci unpack"
root=$T/bundle/rootfs
cp -a "$root/var/lib/kvd" "$T/volume" || die "the image has no data directory" # as an engine does

setting() { jq -r ".process | $1" "$T/bundle/config.json"; }
user=$(setting '"\(.user.uid):\(.user.gid)"')
# The words that run a command with the image's root, user, environment and directory.
as_image="chroot --userspec=$user $root env -i -C $(setting .cwd) $(setting '.env[]')"
node() { tr -d ' ' <"/proc/$container/task/$container/children"; }
# shellcheck disable=SC2086 # a list
inside() { nsenter -t "$(node)" -n -m -p $as_image "$@"; }
up() {
    # shellcheck disable=SC2016,SC2046,SC2086 # the inner shell's arguments, and lists
    unshare -nm --pid --fork --kill-child sh -ec 'ip link set lo up
        mount --bind -o ro "$1" "$1"; mount --bind "$2" "$1/var/lib/kvd"; mount -t proc proc "$1/proc"
        shift 2; exec "$@"' sh "$root" "$T/volume" $as_image $(setting '.args[]') </dev/null >>"$T/kvd.log" 2>&1 &
    container=$!
    started="$started $!"
    until_ok 60 grep -q ' serving ' "$T/kvd.log" && inside kvctl ready --timeout 30s || die "the container is not ready"
}
down() {
    kill "$(node)" && wait "$container" || die "the container does not stop cleanly"
    : >"$T/kvd.log"
}
redis() { nsenter -t "$(node)" -n redis-cli -p 7400 --no-auth-warning "$@"; }

up
expect "the node's user" 7400 "$(awk '/^Uid:/ { print $2 }' "/proc/$(node)/status")"
inside touch /tmp/file 2>&1 | grep -q 'Read-only' || die "the root can be written"
redis get greeting | grep -q NOAUTH || die "the image serves without a password"
echo secret | inside kvctl user add shop write default >/dev/null || die "user add"
expect "a write" OK "$(redis --user shop --pass secret set greeting hello)"
down
up
expect "the volume keeps the data" hello "$(redis --user shop --pass secret get greeting)"
inside test -s /etc/ssl/certs/ca-certificates.crt || die "the image has no certificate authorities"
inside sh -c 'command -v curl && command -v jq' >/dev/null || die "the image lacks a program of the Helm chart"
inside kvctl backup create /var/lib/kvd/backup >/dev/null || die "a backup in the container"
down
