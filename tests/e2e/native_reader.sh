#!/bin/sh
# A native client asks for many large values and reads nothing. Its node forwards the reads, so it has started all of
# them before it knows the size of a reply. It still keeps little more than limit.output. A client that reads gets all.
. "$(dirname "$0")/lib.sh"
# The limit must exceed the 4 MiB that the kernel takes into a socket.
# An election would turn the replies into short errors, which the client that reads nothing cannot repeat.
export KVD_LIMIT_OUTPUT=8MiB KVD_LIMIT_OUTPUT_TIME=2s KVD_RAFT_ELECTION=5s
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
bench() { "$B/kvbench" --keys 1 --value 200000 --clients 1 --warmup 0 --json "$@"; }
bench --addr "127.0.0.1:$P" --fill >/dev/null || die "the value is not written"
key=$(redis-cli -p "$P" keys "*")

# At least one of two nodes does not lead the key's partition.
for node in 1 2; do
    "$B/hostile" swill "127.0.0.$node" "$N" 60000 "$key" 100 "$T/c/client.key" 2>"$T/slow.$node" &
    started="$started $!"
done
for node in 1 2; do
    until_ok 60 grep -q slow-reader "$T/c/node-$node/log" || die "node $node does not close its slow reader"
    unread=$(sed -n 's/.*slow-reader .*unread=\([0-9]*\).*/\1/p' "$T/c/node-$node/log")
    [ "$unread" -le $((9 << 20)) ] || die "node $node has kept $unread bytes of replies"
    echo "ok: node $node has kept $unread bytes of replies"
done
expect "errors, missing values and answers of libkv" '[0,0,100]' "$(bench --protocol native --addr "127.0.0.1:$N" \
    --key "$T/c/client.key" --mix read=100 --depth 100 --ops 100 --timeout 60s | jq -c '[.errors, .missing, .answered]')"
