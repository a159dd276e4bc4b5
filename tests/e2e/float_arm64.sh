#!/bin/sh
# INCRBYFLOAT's arithmetic gives the same bytes on arm64, under qemu, as on this machine.
# test: soak no-sanitizer
. "$(dirname "$0")/lib.sh"
for tool in aarch64-linux-gnu-gcc qemu-aarch64; do
    command -v $tool >/dev/null || { echo "skipped: $tool is not installed"; exit 0; }
done
cases=20000
aarch64-linux-gnu-gcc -std=c11 -O2 -Wall -Wextra -Wpedantic -Wconversion -Werror -static -I. -o "$T/cases" \
    tests/e2e/float_cases.c server/commands/types/float80.c -lm || die "cross-compile"
"$B/float_cases" $cases >"$T/here" && qemu-aarch64 "$T/cases" $cases >"$T/arm64" || die "float_cases"
expect "cases" $cases "$(wc -l <"$T/arm64")"
expect "differences" '' "$(diff "$T/here" "$T/arm64" | head -n 8 | cut -c 1-200)"
