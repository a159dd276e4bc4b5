#!/bin/sh
# What Sentinel clients are told: replicas, master names, announced addresses, a drill, and a user's database 0.
# test: quick
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
export KVD_COORDINATOR_ENABLED=false P
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
BUILD=$B timeout 250 /usr/bin/python3 -B tests/e2e/discovery.py "$T/c" || die "discovery.py"
