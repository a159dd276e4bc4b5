#!/bin/sh
# make rebuilds an object when a header changes, also a generated one, and however BUILD is spelled.
# It also rebuilds when the flags change. An ignored error is a warning.
. "$(dirname "$0")/lib.sh"
object=obj/client/wire/message_request.o
ln -s build "$T/alias"
make -s BUILD="$T/build" OPT=-O0 "$T/build/$object" >"$T/make.log" 2>&1 || die "the object does not build"
compiles() { # BUILD MAKE_OPTION..
    build=$1
    shift
    make -n BUILD="$build" OPT=-O0 "$@" "$build/$object" | grep -c -- "-o $build/$object"
}
expect "nothing has changed" 0 "$(compiles "$T/build")"
expect "a header has changed" 1 "$(compiles "$T/build" -W client/base/slice.h)"
expect "under another name of the folder" 1 "$(compiles "$T/alias" -W client/base/slice.h)"
expect "a schema has changed" 1 "$(compiles "$T/build" -W client/wire/kv.proto)"
expect "the optimization has changed" 1 "$(compiles "$T/build" OPT=-O1)"
expect "a sanitizer is added" 1 "$(compiles "$T/build" SANITIZE=undefined)"
expect "a dry run records no flags" 0 "$(compiles "$T/build")"
expect "kvd is linked in another way" 0 "$(compiles "$T/build" LTO=)"
quoted="DEFINES=-DNAME='\"a b\"'"
make -s BUILD="$T/build" OPT=-O0 "$quoted" "$T/build/$object" >"$T/make.log" 2>&1 || die "a flag with quotes"
expect "the same flags with quotes" 0 "$(compiles "$T/build" "$quoted")"
expect "the earlier flags again" 1 "$(compiles "$T/build")"

mkdir "$T/new" && printf '%s\n' '#include "client/base/err.h"' 'enum kv_err fails(void);' \
    'void ignores(void) { fails(); }' >"$T/new/ignores.c"
make -s BUILD="$T/build" OPT=-O0 WERROR=1 VPATH="$T/new" "$T/build/obj/ignores.o" >"$T/make.log" 2>&1 &&
    die "an ignored error compiles"
grep -q nodiscard "$T/make.log" || die "no warning about an ignored error"

# make -t stands in for a whole build with other flags than the default ones.
installs() { make -n BUILD="$T/built" "$@" install | grep -c -- "-o $T/built/$object"; } # MAKE_OPTION..
find client raft server storage tests/sim tools -type d | sed "s|^|$T/built/obj/|" | xargs mkdir -p
mkdir "$T/built/gen" "$T/built/obj/gen" "$T/built/obj/llhttp"
make -s BUILD="$T/built" OPT=-O3 "$T/built/flags/objects" "$T/built/flags/lto-objects" "$T/built/flags/kvd" &&
    make -s -t BUILD="$T/built" OPT=-O3 all >"$T/make.log" 2>&1 || die "make -t"
expect "make install keeps what was built with other flags" 0 "$(installs)"
expect "unless it is given flags" 1 "$(installs OPT=-O1)"
rm "$T/built/obj/server/main.lto.o" "$T/built/kvd" 2>/dev/null
expect "and it never adds to it" 1 "$(installs)"
