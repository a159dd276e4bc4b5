#!/bin/sh
# Large replies and SCAN cursors through every node, with real processes and redis-cli.
# test: quick
. "$(dirname "$0")/lib.sh"
[ -z "${SANITIZED:-}" ] || export KVD_RESP_DEADLINE=20s # a sanitized node takes seconds to forward 66 MB
cluster up --nodes 3 --base-port "$P" >/dev/null || die "up"
at() { # NODE ARGUMENTS..
    host=127.0.0.$1
    shift
    redis-cli -h "$host" -p "$P" "$@"
}
mget() { # NODE COUNT
    # shellcheck disable=SC2046 # a list of words
    at "$1" MGET $(yes big | head -n "$2")
}

expect "a value of 1 MB" OK "$(head -c 999999 /dev/zero | tr '\0' x | at 1 -x SET big)"
values=$(sized 17 66) piped=$(sized 75 100) # limit.output is 67 MB
for node in 1 2 3; do
    mget $node "$values" >"$T/values"
    [ "$(wc -c <"$T/values")" = "${values}000000" ] || die "MGET of $values MB at node $node: $(head -c 200 "$T/values")"
    expect "a pipeline of $piped MB at node $node" "errors: 0, replies: $piped" \
        "$(yes 'GET big' | head -n "$piped" | at $node --pipe | tail -n 1)"
    mget $node 5000 | grep -q 'over limit.output' || die "MGET of 5 GB is not refused at node $node"
done

keys=$(sized 2000 50000)
seq "$keys" | sed 's/.*/SET & v\r\nSET {tag}& v\r/' | at 1 --pipe >/dev/null || die "load"
cursor=0
for page in $(seq 500); do
    at $((1 + page % 3)) -e SCAN "$cursor" COUNT 500 >"$T/page" || die "SCAN $cursor"
    cursor=$(head -n 1 "$T/page")
    sed '1d; /^$/d' "$T/page" >>"$T/keys"
    [ "$cursor" != 0 ] || break
done
expect "SCAN with each page from another node" $((2 * keys + 1)) "$(sort -u "$T/keys" | wc -l)"
expect "no key twice" $((2 * keys + 1)) "$(wc -l <"$T/keys")"
