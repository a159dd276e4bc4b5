#!/bin/bash
# `make soak`: the long tests, with a fresh seed unless SEED is set. usage: soak.sh [PART..]
set -u
cd "$(dirname "$0")/.." || exit 1
default_parts=(tests clang lint sanitize paths seeds mutants jepsen fuzz compat mixed)
[ $# -gt 0 ] || set -- "${default_parts[@]}"
for name; do
    [[ " ${default_parts[*]} tsan " == *" $name "* ]] && continue
    echo "soak: no part named '$name'; there are: ${default_parts[*]} tsan" >&2
    exit 2
done
seed=${SEED:-$(($(od -An -N4 -tu4 /dev/urandom) % 1000000))}
[[ $seed =~ ^[0-9]{1,9}$ ]] || { echo "soak: SEED '$seed' is not a number of up to 9 digits" >&2 && exit 2; }
export TEST_SEED=$seed WERROR=1
unset SEED MAKEFLAGS # `make sim` would take SEED for the only seed to run
# shellcheck source=tests/parts.sh
. tests/parts.sh
echo "seed: $seed (again: make soak SEED=$seed PARTS='$*')"
for name; do
    case $name in
    tests) part tests 3600 make -s test MODE=soak ;;
    clang) part clang 1200 make -s check ;;
    lint) part lint 1800 make -s tidy ;;
    sanitize) part sanitize 3600 make -s sanitize ;;
    paths) part paths 3600 make -s cross-path ;;
    seeds) part seeds 1200 make -s sim SEEDS="$seed..$((seed + 299))" ;;
    mutants) part mutants 7200 make -s mutants ;;
    jepsen) part jepsen 900 make -s jepsen SEED="$seed" ;;
    fuzz) part fuzz 1200 make -s fuzz FUZZ_SECONDS=10 ;;
    compat) part compat 900 make -s compat ;;
    mixed) part mixed 4500 make -s mixed ;;
    tsan) part tsan 7200 make -s tsan ;;
    esac
done
report_parts
