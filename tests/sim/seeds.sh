#!/bin/sh
# Whole clusters under faults in the simulator: 6 seeds from TEST_SEED on, which `make test` fixes at 1.
# test: quick long
set -eu
cd "$(dirname "$0")/../.."
first=$((${TEST_SEED:-1} % 1000000))
exec "${BUILD:-build}/kvsim" --seconds 20 --seeds "$first..$((first + 5))"
