#!/bin/sh
# Prints the directory that holds the programs of a release, and first builds them from git history if need be.
# usage: release.sh COMMIT
# The directory lies in .cache/, so it outlives `make clean`. It is renamed into place only once it is complete.
set -eu
cd "$(dirname "$0")/.."
commit=$1
dir=$PWD/.cache/release/$commit
mkdir -p "${dir%/*}"
exec 9>"$dir.lock"
flock 9 # The compilers inherit the lock, so those of an interrupted build end before the next one begins.

build() {
    git cat-file -e "$commit^{commit}" 2>/dev/null || {
        echo "cannot build release $commit: it needs git and a clone with that commit (git fetch --unshallow)"
        exit 1
    }
    echo "building release $commit"
    rm -rf "$dir" "$dir.partial"
    mkdir -p "$dir.partial/programs"
    cd "$dir.partial"
    git -C "$OLDPWD" archive "$commit" | tar -x
    # Release cbd3178 links msgpack by its name before version 6.
    if pkg-config --exists msgpack-c; then sed -i 's/-lmsgpackc/-lmsgpack-c/' Makefile; fi
    set -- build/kvd build/kvctl build/kvlog build/example build/counts
    MAKEFLAGS='' make -s -j"${JOBS:-2}" BUILD=build OPT='-O0 -g0' LTO= WARN=-w SANITIZE= DEFINES= COVERAGE= "$@"
    cp "$@" tools/cluster programs
    sync programs/*
    mv programs "$dir"
}

# A cached release stops working when the system replaces one of its libraries.
"$dir/kvd" --version >/dev/null 2>&1 && "$dir/kvctl" --version >/dev/null 2>&1 || build >&2
rm -rf "$dir.partial"
echo "$dir"
