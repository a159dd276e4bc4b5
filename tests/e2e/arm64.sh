#!/bin/sh
# Everything is cross-built for arm64 and run under qemu: the unit tests, some seeds, the comparisons with Redis, and a
# cluster whose arm64 and x86-64 replicas must store the same rows and open each other's directories.
# test: soak alone no-sanitizer seconds=7200
. "$(dirname "$0")/lib.sh"
for tool in clang-22 aarch64-linux-gnu-ld qemu-aarch64 apt-get; do
    command -v $tool >/dev/null || { echo "skipped: $tool is not installed"; exit 0; }
done
native=$(realpath "$B") arm=$B/arm64
sysroot=$native/arm64/sysroot

# Debian's arm64 libraries are unpacked into the build directory. Nothing is installed.
make_sysroot() {
    apt=$T/apt
    mkdir -p "$apt/lists/partial" "$apt/archives/partial" "$sysroot" && : >"$apt/status"
    set -- -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Dir::State="$apt" \
        -o Dir::State::status="$apt/status" -o Dir::Cache="$apt" -o Dir::Cache::archives=archives -o Debug::NoLocking=1
    # shellcheck disable=SC2046 # a list
    apt-get "$@" update && apt-get "$@" install -y --download-only --no-install-recommends $(sh tools/deps libraries) \
        libc6-dev '^libgcc-[0-9]+-dev$' || return
    for package in "$apt"/archives/*.deb; do dpkg-deb -x "$package" "$sysroot" || return; done
    [ -e "$sysroot/lib" ] || ln -s usr/lib "$sysroot/lib"
    find "$sysroot" -type l -lname '/*' | while read -r link; do ln -sfn "$sysroot$(readlink "$link")" "$link"; done
    cp tools/deps "$sysroot/deps"
}
cmp -s tools/deps "$sysroot/deps" || { rm -rf "$sysroot" && make_sysroot; } >"$T/apt.log" 2>&1 ||
    die "cannot fetch the arm64 libraries"
PKG_CONFIG_SYSROOT_DIR=$sysroot PKG_CONFIG_LIBDIR=$sysroot/usr/lib/aarch64-linux-gnu/pkgconfig \
    make -s -j"${JOBS:-2}" BUILD="$arm" CC="clang-22 --target=aarch64-linux-gnu --sysroot=$sysroot" \
    OPT='-O2 -g0' LTO= WERROR=1 tests-built >"$T/make.log" 2>&1 || die "cross-build"
echo "ok: the cross-build"

# A build directory whose programs are this machine's, except those that `emulate` replaces.
B=$T/build
mkdir "$B" && find "$native" -maxdepth 1 -type f -exec ln -s {} "$B" \;
qemu="qemu-aarch64 -L $sysroot $native/arm64"
emulate() { # PROGRAM [NODE]: with NODE, for that node of a cluster only
    mkdir -p "$(dirname "$B/$1")" && rm -f "$B/$1"
    {
        echo '#!/bin/sh'
        echo "case \$* in */node-${2:-*}/kvd.yaml*) ;; */node-*/kvd.yaml*) exec $native/$1 \"\$@\" ;; esac"
        echo "exec $qemu/$1 \"\$@\""
    } >"$B/$1" && chmod +x "$B/$1"
}
for program in kvsim kvctl kvlog float_cases $(bash tests/run.sh --list unit | cut -d ' ' -f 1); do emulate "$program"; done
emulate kvd 2
export KVD_STORAGE_MAP=4GiB # qemu keeps a record of every mapped page

cases=20000
"$native/float_cases" $cases >"$T/here" && "$B/float_cases" $cases >"$T/arm64" || die "float_cases"
expect "cases of INCRBYFLOAT" $cases "$(wc -l <"$T/arm64")"
expect "those that differ" '' "$(diff "$T/here" "$T/arm64" | head -n 8 | cut -c 1-200)"

export KVD_STORAGE_SCRUB=1s
client() { /usr/bin/python3 tests/e2e/compat_client.py "$1" "$P" "${2:-1}"; } # VERB [ARGUMENT]
compared() { cat "$T"/c/node-?/log | grep -c 'scrub .*answers=3'; }
compared_beyond() { [ "$(compared)" -gt "$1" ]; }
is_emulated() { grep -qa qemu "/proc/$(cat "$T/c/node-$1/pid")/cmdline"; }
cluster up --nodes 3 --base-port "$P" --timeout 120 >/dev/null || die "up"
for rule in lww siblings counter set; do
    kvctl keyspace create $rule --mode ap --conflict $rule --partition hash:1 --strict >/dev/null || die "create $rule"
done
kvctl keyspace create ranged --partition range:g >/dev/null || die "create ranged"
for node in 2 1; do
    is_emulated $node || die "node $node is not an arm64 program"
    client fill "by$node" && client churn $node || die "commands on a mixed cluster"
    until_ok 120 compared_beyond $(($(compared) + 30)) || die "replicas are not compared"
    client dump >"$T/want" || die "dump"
    emulate kvd $((node - 1))
    cluster down >/dev/null && cluster start all --timeout 120 >/dev/null || die "a directory of the other processor"
    client dump $node | cmp - "$T/want" || die "other data after node $node changed its processor"
done
expect "replicas that differed or were rebuilt" '' \
    "$(grep -h 'scrub-differs\|replica-corrupt\|replica-not-intact' "$T"/c/node-?/log)"
cluster down >/dev/null || die "down"
unset KVD_STORAGE_SCRUB

emulate kvd 2
export BUILD="$B" TEST_SECONDS=1800 CK_TIMEOUT_MULTIPLIER=100 E2E_JOBS=1
export CK_EXCLUDE_TAGS=memory # qemu ignores RLIMIT_DATA, and its own memory counts as the program's
"$B/kvsim" --seconds 10 --seeds "$((${TEST_SEED:-1} % 1000000))..$((${TEST_SEED:-1} % 1000000 + 5))" --jobs 2 || die "seeds"
bash tests/run.sh differential hll_geo scripts unit || die "tests on arm64"
