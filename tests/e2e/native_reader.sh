#!/bin/sh
# A native client asks for many large values and reads nothing. Its node forwards the reads, so it has started all of
# them before it knows the size of a reply. It still keeps little more than limit.output. A client that reads gets all.
. "$(dirname "$0")/lib.sh"
export KVD_LIMIT_OUTPUT=16MiB KVD_LIMIT_OUTPUT_TIME=2s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
bench() { "$B/kvbench" --keys 1 --value 1000000 --clients 1 --warmup 0 --json "$@"; }
bench --addr "127.0.0.1:$P" --fill >/dev/null || die "the value is not written"
key=$(redis-cli -p "$P" keys "*")

# At least one of two nodes does not lead the key's partition.
for node in 1 2; do
    "$B/hostile" swill "127.0.0.$node" "$N" 60000 "$key" 40 "$T/c/client.key" 2>"$T/slow.$node" &
    started="$started $!"
done
for node in 1 2; do
    until_ok 60 grep -q slow-reader "$T/c/node-$node/log" || die "node $node does not close its slow reader"
    unread=$(sed -n 's/.*slow-reader .*unread=\([0-9]*\).*/\1/p' "$T/c/node-$node/log")
    [ "$unread" -le $((18 << 20)) ] || die "node $node has kept $unread bytes of replies"
    echo "ok: node $node has kept $unread bytes of replies"
done
expect "errors, missing values and answers of libkv" '[0,0,40]' "$(bench --protocol native --addr "127.0.0.1:$N" \
    --key "$T/c/client.key" --mix read=100 --depth 40 --ops 40 --timeout 60s | jq -c '[.errors, .missing, .answered]')"
