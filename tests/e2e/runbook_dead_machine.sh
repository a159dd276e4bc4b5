#!/bin/sh
# Follows "A dead machine" of docs/guide/runbook.md: the first node is replaced at another address, then node 3 at its
# own. In the end only the two new machines run, and they have every CP and AP key.
# test: quick tsan=never
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_runbook.sh
runbook_cluster db4
admin keyspace create carts --partition hash:2 --replicas 3 --mode ap >/dev/null || die "an AP keyspace"
seq -w 200 | sed 's/.*/row&\tvalue &/' >"$T/admin/rows.tsv"
for keyspace in default carts; do admin --keyspace $keyspace import -q - <"$T/admin/rows.tsv" || die "import"; done
cp "$T/db1/kvd-data/client.key" "$T/admin/first.key"

until_ok 60 runbook_is_whole 2 && admin node may-stop 2 >/dev/null || die "not settled: $(admin status)"
admin node replace 2 -o json >"$T/out" 2>"$T/err" || die "a running node is not rebuilt: $(cat "$T/out" "$T/err")"
jq -e 'has("token") | not' "$T/out" >/dev/null || die "a live node's place is offered"
until_ok 60 runbook_is_whole 2 || die "node 2 does not get its new replicas: $(admin status)"

node_kill db1
for verb in remove drain; do told "node $verb" 'kvctl node replace 1' "$(admin node $verb 1 2>&1)"; done
runbook_follow 'Replace it'
until_ok 60 runbook_is_whole 2 || die "db4 does not get its replicas: $(admin status)"
expect "the nodes" "1 db4 2 db2 3 db3" "$(admin node list -o json | jq -r '.id, .host' | xargs)"

node_start db1 kvd
until_ok 20 grep -q 'link-refused.*node 1 was replaced' "$T/db1.log" || die "the old machine is not refused"
is_refused() { on db1 curl -s http://127.0.0.1:7403/readyz | grep -q "the other nodes refuse this one"; }
until_ok 20 is_refused || die "the old machine says that it is ready"
node_kill db1

# The disk of db3 is lost with the key, and a supervisor starts the node again.
node_kill db3
rm -r "$T/db3/kvd-data"
on db3 timeout 20 kvd --advertise db3 2>"$T/err"
expect "a start without data" 5 $?
node_start db3 kvd --advertise db3 --bootstrap
until_ok 20 grep -q 'founded-by-accident data="./kvd-data"' "$T/db3.log" || die "an accidental cluster is not noticed"
told "a write to it" 'another cluster expects' "$(on db3 kvctl --timeout 1s put k v 2>&1)"
node_kill db3
runbook_follow 'Use the same machine again'
until_ok 60 runbook_is_whole 2 || die "db3 does not get its replicas: $(admin status)"

node_kill db2
admin put last write >/dev/null || die "the new machines are no majority"
told "the first node's client key" 'does not accept your key' "$(admin --addr db3:7401 --key first.key get last 2>&1)"
for keyspace in default carts; do
    admin --keyspace $keyspace export - -q --prefix row | sort | cmp - "$T/admin/rows.tsv" || die "$keyspace differs"
done
