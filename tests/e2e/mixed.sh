#!/bin/sh
# Job queues, sessions with deadlines, an AP keyspace, a feed and backups together, for MIXED_SECONDS (90), while nodes
# are killed, links are slow and partitions move. Nothing may be lost. From 20 minutes on, memory, descriptors and disk
# must also stay flat. `make mixed` runs it for an hour.
# test: soak alone no-sanitizer
if [ -z "${MIXED_APPS:-}" ]; then # npm cannot reach its registry from the namespace
    MIXED_APPS=$(mktemp -d "${TMPDIR:-/tmp}/kvd-apps.XXXXXX") || exit 1
    export MIXED_APPS
    trap 'rm -rf "$MIXED_APPS"' EXIT
    cp -r "$(dirname "$0")"/../apps/* "$MIXED_APPS" &&
        (cd "$MIXED_APPS" && timeout 200 npm ci --prefer-offline --no-audit --no-fund --ignore-scripts >/dev/null) &&
        sh "$0"
    exit
fi
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
ip link set lo mtu 1500 || die "ip link"
# Small budgets fill within minutes, so what grows after that is a leak.
export KVD_MEMORY=64MiB KVD_RAFT_LOG_KEEP=16MiB KVD_STORAGE_SEGMENT_MAX=4MiB KVD_AP_REPAIR=30s
export KVD_STORAGE_SCRUB=30s
cluster up --nodes 4 --base-port "$P" >/dev/null || die "the cluster does not start"
P=$P T=$T B=$B PYTHONDONTWRITEBYTECODE=1 /usr/bin/python3 tests/e2e/mixed.py "${MIXED_SECONDS:-90}" ||
    die "the mixed load"
