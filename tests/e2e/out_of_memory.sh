#!/bin/sh
# A read or a write for which the nodes have no memory is refused on every path, and all nodes go on.
# test: memory tsan=never
. "$(dirname "$0")/lib.sh"
export P T B PYTHONDONTWRITEBYTECODE=1 KVD_RESP_DEADLINE=20s
export KVD_MEMORY=32MiB # A larger store would grow into the spare memory.
# A sanitizer would end the node at a limit on its data, so it refuses large allocations itself.
export ASAN_OPTIONS="$ASAN_OPTIONS:allocator_may_return_null=1:max_allocation_size_mb=16"
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
timeout 300 /usr/bin/python3 tests/e2e/out_of_memory.py || die "out_of_memory.py"
cluster status >/dev/null || die "a node has stopped"
cluster down >/dev/null || die "down"
