#!/usr/bin/env bash
# Checks the model of ownership with spin: it must hold, and each of its planted faults must break an assertion.
#
#   tests/model/check.sh [CHANGES]    how many membership changes a run may make
set -euo pipefail
model=$(realpath "$(dirname "$0")/ownership.pml")
changes=${1:-2}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# search OPTIMIZATION [OPTION..]: explores every state, or up to the first violation.
search() {
    local optimization=$1
    shift
    spin -DCHANGES="$changes" "$@" -a "$model"
    cc "$optimization" -w -DSAFETY -DMEMLIM=1500 -o pan pan.c
    timeout 240 ./pan -E -w24 -m100000 >out || true
}

search -O2
if ! grep -q 'errors: 0' out || grep -qiE 'not completed|too small|out of memory|MEMLIM bound|Interrupted' out; then
    cat out
    echo "model: the search failed" >&2
    exit 1
fi
echo "model: holds in $(awk '/states, stored/ { print $1 }' out) states"

mapfile -t faults < <(grep -oE 'FAULT_[a-z_]+' "$model" | sort -u)
for fault in "${faults[@]}"; do
    search -O0 "-D$fault"
    grep -q 'assertion violated' out || { cat out; echo "model: $fault was not found" >&2; exit 1; }
    echo "model: $fault is found"
done
