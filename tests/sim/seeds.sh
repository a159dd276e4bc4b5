#!/bin/sh
# Whole clusters under faults in the simulator: 16 seeds from TEST_SEED on, which `make test` fixes at 1.
# test: quick long
set -eu
cd "$(dirname "$0")/../.."
first=$((${TEST_SEED:-1} % 1000000))
# Rare races: a repair crosses a tombstone purge; a saga's reply arrives in the coordinator's next term.
for seed in 1033 1161; do "${BUILD:-build}/kvsim" --seconds 30 --seed $seed; done
# A restored replica of a merged partition meets a neighbour that has split at the same key.
"${BUILD:-build}/kvsim" --seconds 20 --seed 2511
# The births of a new keyspace make the log give back the memory of the entries that are applied next.
"${BUILD:-build}/kvsim" --seconds 5 --seed 201794
exec "${BUILD:-build}/kvsim" --seconds 30 --seeds "$first..$((first + 15))"
