#!/usr/bin/env bash
# Checks the models with spin: each must hold, and each of its planted faults must break an assertion.
#
#   tests/model/check.sh [CHANGES [MODEL..]]    CHANGES: how many membership changes a run of ownership may make
set -euo pipefail
here=$(realpath "$(dirname "$0")")
changes=${1:-2}
names=("${@:2}")
[ ${#names[@]} -gt 0 ] || names=(ownership timeline roles commit)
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

for name in "${names[@]}"; do
    model=$here/$name.pml
    search -O2
    if ! grep -q 'errors: 0' out || grep -qiE 'not completed|too small|out of memory|MEMLIM bound|Interrupted' out; then
        cat out
        echo "$name: the search failed" >&2
        exit 1
    fi
    echo "$name: holds in $(awk '/states, stored/ { print $1 }' out) states"

    mapfile -t faults < <(grep -oE 'FAULT_[a-z_]+' "$model" | sort -u)
    for fault in "${faults[@]}"; do
        search -O0 "-D$fault"
        grep -q 'assertion violated' out || { cat out; echo "$name: $fault was not found" >&2; exit 1; }
        echo "$name: $fault is found"
    done
done
