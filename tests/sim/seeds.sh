#!/bin/sh
# Whole clusters under faults in the simulator: 6 seeds from TEST_SEED on, which `make test` fixes at 1.
# test: quick long
set -eu
cd "$(dirname "$0")/../.."
first=$((${TEST_SEED:-1} % 1000000))
seconds=20
[ -z "${SANITIZED:-}" ] || seconds=5 # `make sanitize` adds longer ones
exec "${BUILD:-build}/kvsim" --seconds $seconds --seeds "$first..$((first + 5))"
