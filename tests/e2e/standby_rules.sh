#!/bin/sh
# Nodes of the last release would ignore a user's rules. So a standby takes such users only once it is finalized.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the cluster does not start"
far() { "$B/kvctl" --addr "127.0.0.2:$N" --key "$T/far/client.key" "$@"; }
KVD_CLUSTER_FEATURE_LEVEL=6 "$B/kvd" --node-data "$T/far" --resp-host 127.0.0.2 --resp-port "$P" \
    --native-host 127.0.0.2 --native-port "$N" 2>"$T/far.log" &
started="$started $!"
until_ok 30 far user list || die "no node at level 6"

echo app-secret | kvctl user add app write default --rules '~app:* +get' >/dev/null || die "a user with rules"
kvctl put other value >/dev/null || die "a key"
"$B/kvctl" --cluster "$T/c/cluster.json" backup follow "$T/archive" 2>"$T/archiver.log" &
started="$started $!"
has_base() { kvctl backup list "$T/archive" | grep -q restorable; }
until_ok 60 has_base || die "no base: $(cat "$T/archiver.log")"

timeout 60 "$B/kvctl" --addr "127.0.0.2:$N" --key "$T/far/client.key" backup restore "$T/archive" --follow 2>"$T/said" &&
    die "the follower ends without an error"
grep -q 'users have rules.*finalize' "$T/said" || die "the follower does not say why it stops: $(cat "$T/said")"
expect "the standby lacks the user" '' "$(far user list | grep -w app)"

far upgrade finalize >/dev/null || die "finalizing"
"$B/kvctl" --addr "127.0.0.2:$N" --key "$T/far/client.key" backup restore "$T/archive" --follow 2>"$T/said" &
started="$started $!"
has_rules() {
    redis-cli -h 127.0.0.2 -p "$P" --no-auth-warning --user app --pass app-secret get other 2>&1 | grep -q 'NOPERM No perm'
}
until_ok 60 has_rules || die "the finalized standby lacks the rules: $(cat "$T/said")"
