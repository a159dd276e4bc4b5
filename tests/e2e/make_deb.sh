#!/bin/sh
# `make deb` in a fresh clone: the package names its libraries, and its programs run after the clone is gone.
# Without a git repository the package is made from this tree.
# test: soak long no-sanitizer seconds=900
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_installed.sh
command -v dpkg-shlibdeps >/dev/null || { echo "skipped: dpkg-dev is not installed"; exit 0; }
if [ -e .git ] && command -v git >/dev/null; then
    git clone -q --depth 1 "file://$PWD" "$T/clone" || die "clone"
    TRAINING_PORT=$P make -s -C "$T/clone" BUILD=build OPT='-O0 -g0' LTO= WERROR= deb DEB_DIR="$T" || die "make deb"
    rm -rf "$T/clone"
else
    in_tree deb DEB_DIR="$T" || die "make deb"
fi
dpkg-deb --field "$T"/kvd_*.deb Depends | grep 'liblmdb.*libuv' || die "the package does not depend on its libraries"
expect "owners" root/root "$(dpkg-deb --contents "$T"/kvd_*.deb | awk '{ print $2 }' | sort -u)"
dpkg-deb --extract "$T"/kvd_*.deb "$T/root" || die "extract"
grep -q '^ExecStart=/usr/bin/kvd --config /etc/kvd/kvd.yaml' "$T/root/usr/lib/systemd/system/kvd.service" ||
    die "the unit does not name the installed paths"
cmp "$T/root/etc/kvd/kvd.yaml" tools/package/kvd.yaml || die "the configuration"
installed_release_is_whole "$T/root/usr"
expect "the package's version" "$version" "$(dpkg-deb --field "$T"/kvd_*.deb Version)"
installed_cluster_works "$T/root/usr/bin"
