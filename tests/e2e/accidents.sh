#!/bin/sh
# A node never founds a cluster in place of one that it belonged to, never ignores --join, and gives no client the
# address 0.0.0.0 or ::. It listens on those in a network of its own.
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_node.sh
refused() { # CODE TEXT OPTION..
    want=$1 text=$2
    shift 2
    timeout 20 "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" "$@" 2>"$T/err"
    expect "$text" "$want" $?
    grep -qF -- "$text" "$T/err" || die "not told '$text': $(cat "$T/err")"
}
keep_only() { find "$T/d" -mindepth 1 -maxdepth 1 ! -name "$1" -exec rm -r {} +; } # PATTERN

# ---- a key that has been used ----
mkdir "$T/d" && "$B/kvd" --make-key "$T/d/node.key" >/dev/null || die "a key"
node_start && node_stop
keep_only '*.key*'
refused 5 "$T/d holds no data, but the node's key has been used"
node_start --bootstrap && node_stop
rm -r "$T/d"
"$B/kvd" --make-key "$T/outside.key" >/dev/null || die "a key"
node_start --node-key "$T/outside.key" --workers 2 && node_stop
mv "$T/d/worker-1" "$T/worker-1"
refused 1 "$T/d/worker-1 is not the directory that belongs there" --node-key "$T/outside.key" --workers 2
rm -r "$T/d"
refused 5 "$T/d holds no data" --node-key "$T/outside.key"
mv "$T/worker-1" "$T/d/worker-1"
refused 5 "$T/d has lost the files of worker 0" --workers 2
rm -r "$T/d"

# ---- --join after a start without it ----
cluster up --nodes 1 --base-port $((P + 4)) >/dev/null || die "up"
token=$(kvctl node token -q) || die "no token"
node_start
until_ok 10 test -e "$T/d/membership" || die "no list of nodes"
node_stop
refused 5 "$T/d holds another cluster than the one to join" --join "127.0.0.1:$((P + 5))" --token "$token"

# ---- all interfaces ----
cat >"$T/any.yaml" <<EOF
cluster:
  id: $(printf a%031d 1)
  nodes:
    - {id: 1, host: 0.0.0.0, native: $N, resp: $P, key: $(printf a%063d 1)}
    - {id: 2, host: 127.0.0.2, native: $N, resp: $P, key: $(printf a%063d 2)}
EOF
refused 2 'node 1 has the host 0.0.0.0' --config "$T/any.yaml"
password=$(printf 'a-test-password\na-test-password\n' | "$B/kvctl" passwd 2>/dev/null) || die "passwd"
export REDISCLI_AUTH=a-test-password
there() { "$B/kvctl" --addr "127.0.0.5:$N" --key "$T/d/client.key" "$@"; }
for any in 0.0.0.0 ::; do
    rm -r "$T/d"
    node_start --native-host $any --resp-host $any --resp-password "$password"
    for what in slots nodes shards; do
        redis-cli -h 127.0.0.5 -p $((P + 2)) cluster $what | grep -q '127\.0\.0\.5' || die "CLUSTER $what on $any"
    done
    expect "the native map on $any" 127.0.0.5 "$(there node list -o json | jq -r .host)"
    expect "the address to join" "127.0.0.5:$N" "$(there node add -o json | jq -r .join)"
    refused 5 'restart that node with --advertise' --node-data "$T/joiner" --resp-port 0 --native-port $((P + 8)) \
        --join "127.0.0.5:$N" --token "$(there node token -q)"
    node_stop
    rm -r "$T/joiner"
done
