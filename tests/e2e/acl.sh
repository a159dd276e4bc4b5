#!/bin/sh
# Redis's access rules, compared with Valkey: random rules and commands, by ACL DRYRUN and by running them. See acl.py.
. "$(dirname "$0")/lib.sh"
export P N T B BUILD="$B" PYTHONDONTWRITEBYTECODE=1
start_valkey 127.0.0.9 "$P"
use_cheap_passwords
export KVD_LOG_LEVEL=error
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
[ -x "$B/cross_path_helper" ] || die "no $B/cross_path_helper, run make tests-built"
/usr/bin/python3 tests/e2e/acl.py "${TEST_SEED:-1}" "$(sized 24 400)" || die "kvd and Valkey differ"
