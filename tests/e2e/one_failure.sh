#!/bin/sh
# What Redis clients see of one failure: the Sentinel port, a node that is cut off, a paused leader.
# test: quick
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
start_with_partitions 8 # the cluster port needs several masters
export KVD_COORDINATOR_ENABLED=false KVD_RESP_SENTINEL_NAMES=mymaster,orders P
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
kvctl keyspace create carts --mode ap >/dev/null || die "keyspace create"
BUILD=$B timeout 200 /usr/bin/python3 tests/e2e/one_failure.py "$T/c" || die "one_failure.py"
