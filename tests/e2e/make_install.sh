#!/bin/sh
# `make install`: the programs run outside the source tree, C and C++ programs build against both forms of libkv,
# and `make uninstall` leaves only the configuration.
# test: quick tsan=never
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_installed.sh
prefix=$T/prefix

PKG_CONFIG_LIBDIR=$T PKG_CONFIG_PATH='' make -s BUILD="$T/build" 2>"$T/err" && die "a build without libraries"
grep -q 'cannot be built without: libuv lmdb' "$T/err" || die "missing libraries are not named: $(cat "$T/err")"
in_tree install DESTDIR="$T/" PREFIX=relative 2>"$T/err" && die "a relative PREFIX is accepted"
grep -q 'absolute path' "$T/err" || die "a relative PREFIX: $(cat "$T/err")"

mkdir -p "$prefix/etc/kvd" && echo 'workers: 2' >"$prefix/etc/kvd/kvd.yaml"
(umask 077 && in_tree install PREFIX="$prefix") || die "install"
expect "an existing configuration stays" 'workers: 2' "$(cat "$prefix/etc/kvd/kvd.yaml")"
expect "everybody can read the files" '' "$(find "$prefix/bin" "$prefix/lib" "$prefix/include" ! -perm -o+r)"
"$prefix/bin/kvd" --check-config --config "$prefix/share/doc/kvd/kvd.yaml" --node-data "$T/data" >/dev/null ||
    die "the example configuration"
bash -c '. "$0" && complete -p kvctl' "$prefix/share/bash-completion/completions/kvctl" || die "completions"
if command -v systemd-analyze >/dev/null; then
    expect "systemd's complaints" '' "$(systemd-analyze verify "$prefix"/lib/systemd/system/kvd*.service 2>&1 | grep kvd)"
else
    echo "skipped: the check of the unit, no systemd-analyze here"
fi
{ nm -D --defined-only "$prefix/lib/libkv.so" && nm -g --defined-only "$prefix/lib/libkv.a"; } >"$T/symbols" || die "nm"
expect "symbols other than kv_*" '' "$(awk 'NF == 3 && $3 !~ /^kv_[a-z]|asan_globals/' "$T/symbols")"

installed_release_is_whole "$prefix"
sh tools/package/notices "$T/unknown.c" >/dev/null 2>&1
expect "a missing notice is reported" 3 $?
echo 'its notice' >"$T/unknown.c.txt"
NOTICE_DIR=$T sh tools/package/notices "$T/unknown.c" | grep -qx 'its notice' || die "NOTICE_DIR"

installed_cluster_works "$prefix/bin"
expect "INFO's versions" "redis_version:7.4.0 kvd_version:$version" \
    "$(redis-cli -h 127.0.0.2 -p "$P" info server | tr -d '\r' | grep _version: | xargs)"
expect "HTTP's version" "$version" "$(curl -s --noproxy '*' "http://127.0.0.2:$((P + 3))/v1/status" | jq -r .version)"

export PKG_CONFIG_PATH="$prefix/lib/pkgconfig"
expect "pkg-config's version" "$("$B/kvd" --version)" "kvd $(pkg-config --modversion kvd)"
cp tests/e2e/example.c "$T"
{
    for header in "$prefix"/include/kvd/*.h; do echo "#include <kvd/${header##*/}>"; done
    cat <<'TEXT'
#include <cstdio>
int main(int, char **argv)
{
    kv_options options = {};
    options.addresses = argv[1];
    options.key_file = argv[2];
    kv *handle;
    kv_result r;
    if (kv_open(&options, &handle, r.text) != KV_OK || kv_get(handle, kv_str("row0007"), &r) != KV_OK) return 1;
    std::fwrite(r.value.data, 1, r.value.size, stdout);
    kv_close(handle);
}
TEXT
} >"$T/get.cc"
# shellcheck disable=SC2046,SC2086 # lists of flags
{
    ${SANITIZED_CC:-cc} -o "$T/static" "$T/example.c" $(pkg-config --static --cflags --libs kvd | sed 's/-lkv/-l:libkv.a/') || die "C"
    ${SANITIZED_CXX:-c++} -std=c++11 -Wall -Wextra -Wpedantic -Werror -o "$T/shared" "$T/get.cc" \
        $(pkg-config --cflags --libs kvd) || die "C++"
}
"$T/static" "127.0.0.2:$N" "$T/c/client.key" || die "the C program with the static library"
readelf -d "$T/shared" | grep -q 'NEEDED.*libkv\.so\.0]' || die "the shared library is not used"
expect "C++ with the shared library" 'value 0007' \
    "$(LD_LIBRARY_PATH=$prefix/lib "$T/shared" "127.0.0.2:$N" "$T/c/client.key")"

installed kvd-cluster down || die "down"
trap cleanup EXIT
in_tree uninstall PREFIX="$prefix" || die "uninstall"
expect "what uninstall leaves" "$prefix/etc/kvd/kvd.yaml" "$(find "$prefix" ! -type d)"
