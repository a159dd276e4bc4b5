#!/bin/sh
# Situations that the few seeds of seeds.sh may miss. Each search fails if its situation does not arise.
# test: soak long
set -eu
cd "$(dirname "$0")/../.."
first=$((${TEST_SEED:-1} % 1000000))
search() { "${BUILD:-build}/kvsim" --seconds 15 --seeds "$first..$((first + 99))" --until "$@"; } # MARK OPTION..
search ap-purge --workloads crdt
search replica-rolled-back --faults restore --workloads none
search upgrade-finalizing --faults operator,kill,power --workloads none
