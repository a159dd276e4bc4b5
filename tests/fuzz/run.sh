#!/bin/sh
# Runs every fuzzer for a while from its stored corpus, JOBS at a time. usage: run.sh BUILD SECONDS [FUZZER]; TEST_SEED=n chooses as before
set -u
build=$1 seconds=$2 seed=${TEST_SEED:-$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')}
if [ $# -eq 2 ]; then
    echo "seed $seed"
    rm -f "$build/failed"
    export TEST_SEED="$seed"
    printf '%s\n' "$build"/bin/fuzz_* | xargs -P "${JOBS:-1}" -n 1 sh "$0" "$build" "$seconds" || : >>"$build/failed"
    [ ! -e "$build/failed" ] || { cat "$build/failed" && exit 1; }
    exit 0
fi
f=$3
[ -x "$f" ] || { echo "fuzz: $f is not built" | tee -a "$build/failed" && exit 1; }
name=${f##*/fuzz_}
corpus=$build/corpus/$name
mkdir -p "$corpus"
stored=tests/fuzz/corpus/$name
[ -d "$stored" ] || stored=
# shellcheck disable=SC2086
if "$f" -seed="$seed" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -artifact_prefix="$build/" "$corpus" $stored >"$build/$name.log" 2>&1; then
    echo "fuzz $name: ok, $(sed -n 's/^Done //p' "$build/$name.log")"
else
    tail -n 30 "$build/$name.log"
    found=$(sed -n "s/.*Test unit written to //p" "$build/$name.log" | tail -n 1)
    said="fuzz $name: FAILED; again: $f ${found:--seed=$seed -max_total_time=$seconds $corpus $stored}"
    echo "$said" | tee -a "$build/failed"
fi
