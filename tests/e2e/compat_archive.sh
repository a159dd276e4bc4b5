#!/bin/sh
# The kvctl of 0.4.0 does not count votes, so it would restore a moment without some of its transactions. It reads an
# archive until that has a vote, also if the archiver was started before the cluster was finalized.
# test: compat
. "$(dirname "$0")/lib.sh"
# shellcheck disable=SC2034 # lib_release.sh reads it
release=4981f411
. "$(dirname "$0")/lib_release.sh"
export KVD_CLUSTER_FEATURE_LEVEL=5 KVD_COORDINATOR_ENABLED=false
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
kvctl keyspace create bank --partition range:h >/dev/null || die "create"
transfer() { printf 'incr a -1\nincr z 1\n' | kvctl --keyspace bank txn --receipt -o json; }
commits_by_votes() { [ "$(transfer | jq -c '.receipt.phases_us | keys')" = '["prepare"]' ]; }
lists() { "$1" backup list "$T/archive" 2>&1 | grep -q "$2"; } # PROGRAM TEXT

"$B/kvctl" --cluster "$T/c/cluster.json" backup follow "$T/archive" >/dev/null 2>&1 &
archiver=$!
started="$started $archiver"
transfer >/dev/null || die "a transfer before finalizing"
until_ok 20 lists old_kvctl restorable || die "the old kvctl does not read an archive without votes"

until_ok 20 kvctl upgrade finalize || die "finalize"
until_ok 20 commits_by_votes || die "no transfer commits by votes"
until_ok 10 lists old_kvctl 'later version' || die "the old kvctl reads an archive with votes"
lists kvctl restorable || die "the new kvctl does not read it"
kill -TERM $archiver
wait $archiver
cluster down >/dev/null || die "down"
