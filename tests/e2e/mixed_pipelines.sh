#!/bin/sh
# Pipelines that mix reads, writes, MULTIs and scripts get Redis's replies, and do not wait for a commit at each step.
. "$(dirname "$0")/lib.sh"
export P PYTHONDONTWRITEBYTECODE=1
cluster up --base-port "$P" >/dev/null || die "the cluster does not start"
for partitions in 1 8; do
    kvctl keyspace create "p$partitions" --partition "hash:$partitions" >/dev/null || die "no keyspace"
    until_ok 30 has_partitions "p$partitions" $partitions 1 2 3 || die "p$partitions is not known"
done
until_ok 30 led_as_preferred || die "the leaders do not settle"
LEADER=$(kvctl --keyspace p1 explain get k -o json | jq -e '.asked[0].leader') || die "p1 has no leader"
export LEADER
/usr/bin/python3 tests/e2e/mixed_pipelines.py "${PAIRS:-$(sized 400 10000)}" || die "mixed pipelines"
