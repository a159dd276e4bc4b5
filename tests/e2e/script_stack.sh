#!/bin/sh
# The deepest recursion that a script can reach is an error, whatever `ulimit -s` says.
# test: tsan=never
. "$(dirname "$0")/lib.sh"
deep="local packed, pattern = ('\\145'):rep(3900) .. '\\1', ('a?'):rep(2000)
local depth = 0
local function down(s)
  depth = depth + 1
  if depth > 190 then cmsgpack.unpack(packed) local _ = ('a'):rep(2000):match(pattern) end
  return (s:gsub('.', down))
end
return xpcall(function() return down('x') end, function() return down('x') end) and 'ended' or 'failed'"
for limit in 1024 "$(bash -c 'ulimit -Hs')"; do
    bash -c 'ulimit -s "$0" && exec "$@"' "$limit" "$B/kvd" --node-data "$T/$limit" --resp-port "$N" \
        --native-port $((N + 1)) 2>>"$T/kvd.log" &
    node=$!
    started="$started $node"
    until_ok 30 sh -c "redis-cli -p $N mset a 1 b 1 | grep -q OK" || die "kvd does not serve"
    for key in a b c d e f g h; do
        expect "recursion with a stack of $limit KiB" failed "$(redis-cli -p "$N" eval "$deep" 1 $key 2>&1)"
    done
    kill "$node"
    wait "$node" || die "kvd does not stop cleanly with a stack of $limit KiB"
done
