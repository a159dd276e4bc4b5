#!/bin/sh
# `kvctl node replace` of a running node rebuilds all of its replicas, also in a partition whose preferred leader is
# being changed at that moment. Slow links keep that change pending. `kvctl ready` waits for the rebuild, during which
# the old replicas serve.
. "$(dirname "$0")/lib.sh"
export KVD_COORDINATOR_ENABLED=false KVD_SNAPSHOT_RATE=1MiB
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
head -c 3000000 /dev/urandom | base64 -w 40000 | awk '{ print "{a}" NR "\t" $0 }' >"$T/rows.tsv"
kvctl import "$T/rows.tsv" 2>/dev/null || die "import"
groups() { kvctl node show 1 | jq -r ".groups[] | $1"; }
for group in $(groups 'select(.replicas[0].node == 2) | .id'); do
    until_ok 10 kvctl partition lead "$group" 1 || die "partition $group keeps its preferred leader"
done
leads_none() { [ -z "$(groups 'select(.leader == 2) | .id')" ] && kvctl node may-stop 2; }
until_ok 20 leads_none || die "node 2 still leads"
group=$(groups 'select(.replicas[0].node == 1) | .id' | tail -n 1)
kvctl fault delay 80ms >/dev/null || die "delay"
kvctl partition lead "$group" 2 >/dev/null || die "lead"
kvctl node replace 2 -o json >"$T/out" 2>"$T/err" || die "node replace: $(cat "$T/out" "$T/err")"
expect "the count" "$((FIRST_PARTITIONS + 1)) $((FIRST_PARTITIONS + 1))" \
    "$(jq -r '"\(.marked) \(.replicas)"' "$T/out")"
kvctl fault clear >/dev/null || die "clear"
is_rebuilt() { [ "$(groups '.replicas[] | select(.node == 2) | .id > 3 and .role == "voter"' | sort -u)" = true ]; }
kvctl ready --timeout 1m >/dev/null || die "not ready"
is_rebuilt || die "node 2 keeps replicas: $(groups '.replicas | tostring')"
