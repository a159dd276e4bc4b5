#!/bin/sh
# make rebuilds an object when a header changes, also a generated one, and however BUILD is spelled.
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
