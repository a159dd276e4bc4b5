#!/bin/sh
# Builds the programs of a release from git history, unless they are there. usage: release.sh COMMIT DIRECTORY
# The release's sources stay in DIRECTORY/src.
set -eu
cd "$(dirname "$0")/.."
commit=$1 dir=$2
[ "$(cat "$dir/commit" 2>/dev/null)" != "$commit" ] || exit 0
git cat-file -e "$commit^{commit}" 2>/dev/null || {
    echo "cannot build release $commit: it needs git and a clone with that commit (git fetch --unshallow)" >&2
    exit 1
}
echo "building release $commit"
rm -rf "$dir/src"
mkdir -p "$dir/src"
git archive "$commit" | tar -x -C "$dir/src"
set -- build/kvd build/kvctl build/kvlog build/example build/counts
cd "$dir/src"
# Release cbd3178 links msgpack by its name before version 6.
if pkg-config --exists msgpack-c; then sed -i 's/-lmsgpackc/-lmsgpack-c/' Makefile; fi
MAKEFLAGS='' make -s -j"${JOBS:-2}" BUILD=build OPT='-O0 -g0' LTO= WARN=-w SANITIZE= DEFINES= "$@"
cp "$@" ..
echo "$commit" >../commit
