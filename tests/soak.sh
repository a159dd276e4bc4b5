#!/bin/bash
# `make soak`: the long tests, with a fresh seed unless SEED is set. usage: soak.sh [PART..]
# They take about three hours on two cores, and many more with SIZE=full.
set -u
cd "$(dirname "$0")/.." || exit 1
parts=(tests sanitize tsan paths seeds model mutants jepsen fuzz mixed clang lint compat)
for name; do
    [[ " ${parts[*]} " == *" $name "* ]] && continue
    echo "soak: no part named '$name'; there are: ${parts[*]}" >&2
    exit 2
done
size=${SIZE:-default}
[[ $size =~ ^(default|full)$ ]] || { echo "soak: SIZE '$size' is neither default nor full" >&2 && exit 2; }
sized() { if [ "$size" = full ]; then echo "$2"; else echo "$1"; fi; } # DEFAULT FULL
[ $# -gt 0 ] || set -- "${parts[@]:0:${#parts[@]} - $(sized 2 0)}" # .ci/run has the last two
left_out='arm64 large_million cross_path jepsen mixed' # the last three are parts of their own
unsimulated='e2e unit/client unit/raft unit/server unit/storage unit/tools' # seeds stand in for unit/sim
threaded='io_threads archive backup scrub scripts large_values reclaim tls' # they give most work to other threads
seed=${SEED:-$(($(od -An -N4 -tu4 /dev/urandom) % 1000000))}
[[ $seed =~ ^[0-9]{1,9}$ ]] || { echo "soak: SEED '$seed' is not a number of up to 9 digits" >&2 && exit 2; }
export TEST_SEED=$seed WERROR=1
unset SEED MAKEFLAGS # `make sim` would take SEED for the only seed to run
unset T E2E_SKIP NAMES LANGUAGES FUZZ_SECONDS MIXED_SECONDS CROSS_PATH_SECONDS SIM_SECONDS # only SIZE chooses
# shellcheck source=tests/parts.sh
. tests/parts.sh
echo "commit: $(git describe --always --dirty 2>/dev/null || echo unknown)"
echo "seed: $seed (again: make soak SEED=$seed SIZE=$size PARTS='$*')"
for name; do
    case $name in
    tests) E2E_SKIP=$(sized "$left_out" '') part tests 10800 make -s test MODE=soak ;;
    clang) part clang 1200 make -s check ;;
    lint) part lint 1800 make -s "$(sized lint tidy)" ;;
    sanitize)
        part sanitize 7200 make -s sanitize MODE="$(sized quick soak)" T="$(sized "$unsimulated" '')"
        part sanitize-seeds 3600 make -s sanitize-sim SEEDS="$seed..$((seed + 39))" SIM_SECONDS=30
        ;;
    tsan) part tsan 10800 make -s tsan MODE="$(sized quick soak)" T="$(sized "$threaded" e2e)" ;;
    paths) part paths 3600 make -s cross-path CROSS_PATH_SECONDS="$(sized 60 1200)" ;;
    seeds)
        part seeds 10800 make -s sim SEEDS="$seed..$((seed + $(sized 299 4999)))"
        part long-seeds 1800 make -s sim SEEDS="$((seed + 5000))..$((seed + $(sized 5019 5299)))" SIM_SECONDS=60
        ;;
    model)
        part model 300 bash tests/model/check.sh 2 ownership timeline roles
        part commit-model 300 bash tests/model/check.sh 2 commit
        ;;
    mutants) part mutants 7200 make -s mutants EVERY="$(sized 8 1)" ;;
    jepsen) part jepsen 7200 make -s jepsen MATRIX="$(sized sample full)" JOBS=4 SEED="$seed" ;;
    fuzz) part fuzz 1800 make -s fuzz FUZZ_SECONDS="$(sized 10 60)" ;;
    compat) part compat 900 make -s compat ;;
    mixed) part mixed 4500 make -s mixed MIXED_SECONDS="$(sized 180 3600)" ;;
    esac
done
report_parts
