#!/bin/sh
# A node is started from an older copy of its directory: it says so and is rebuilt, after which the cluster survives the
# loss of another node.
. "$(dirname "$0")/lib.sh"
write_all() { seq 40 | sed "s/.*/SET key& $2/" | redis-cli -h "127.0.0.$1" -p "$P" | grep -c '^OK$'; }
writes_succeed() { [ "$(write_all "$@")" = 40 ]; }
is_reported() { kvctl status | grep -q '^ *3 .*data was rolled back'; }
is_whole() {
    settled 1 && settled 3 && kvctl status -o json | jq -e 'all(.groups[]; .lag == 0 and .active == 3)'
}

cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
# Only a leader that outlives node 3 knows what it acknowledged. In a new cluster, node 3 may lead every partition.
until_ok 30 led_as_preferred || die "the leaders do not settle"
until_ok 20 writes_succeed 1 old || die "the first writes"
cluster pause 3 >/dev/null && cp -a "$T/c/node-3/data" "$T/copy" && cluster resume 3 >/dev/null || die "the copy"
until_ok 20 writes_succeed 1 new || die "the second writes"
until_ok 20 is_whole || die "node 3 does not catch up"

cluster kill 3 >/dev/null && rm -r "$T/c/node-3/data" && mv "$T/copy" "$T/c/node-3/data" || die "the restore"
cluster start 3 >/dev/null || die "node 3 does not serve again"
until_ok 20 is_reported || die "status is silent: $(kvctl status)"
doctor_finds kvctl rolled_back "systemctl restart" || die "doctor says: $(kvctl doctor)"
grep -q 'replica-rolled-back.*older copy' "$T/c/node-3/log" || die "the log is silent"
until_ok 30 is_whole || die "node 3 is not rebuilt: $(kvctl status)"
cluster kill 3 >/dev/null && cluster start 3 >/dev/null || die "the restart that doctor advises"
! doctor_finds kvctl rolled_back '' || die "the finding outlasts the restart"
echo "ok: the restored node is reported and rebuilt"

cluster kill 1 >/dev/null || die "kill 1"
until_ok 20 kvctl get key1 || die "nodes 2 and 3 do not serve"
expect "nothing is lost" 40 "$(kvctl --timeout 20s export - --prefix key 2>/dev/null | grep -c 'new$')"
until_ok 20 writes_succeed 3 end || die "writes fail without node 1"
echo "ok: nodes 2 and 3 take writes"
