#!/bin/sh
# A node never founds a cluster in place of one that it belonged to, never ignores --join, and gives no client the
# address 0.0.0.0 or ::. It listens on those in a network of its own.
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
export KVD_RESP_SENTINEL_PORT=0 # another cluster takes P + 4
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
node_start && node_stop
keep_only node.key
refused 5 "$T/d holds no data, but the node's key has been used"
node_start --bootstrap && node_stop
rm -r "$T/d"

# ---- an advertised address ----
for address in '--advertise 127.0.0.1' '--advertise localhost' '--native-host 10.0.0.1'; do
    # shellcheck disable=SC2086 # an option and its value
    refused 5 "$T/d holds no data, and a node with an advertised address" $address
    [ ! -e "$T/d/node.key" ] || die "a refused start leaves a key"
done
warns() { ctl doctor -o json | grep -q bootstrap_option; }
node_start --advertise 127.0.0.1 --bootstrap
until_ok 20 warns || die "doctor does not warn of --bootstrap"
node_stop
node_start --advertise 127.0.0.1
warns && die "doctor warns of an option that is gone"
node_stop
rm -r "$T/d"

# ---- a key that the operator brings starts, and stays as it is ----
"$B/kvd" --make-key "$T/outside.key" >/dev/null || die "a key"
mkdir "$T/d" && cp -p "$T/outside.key" "$T/d/node.key" || die "a copy"
node_start && node_stop
cmp "$T/outside.key" "$T/d/node.key" || die "the key file was rewritten"
rm -r "$T/d"
node_start --node-key "$T/outside.key" && node_stop
rm -r "$T/d" # it never had peers, as a cache on a temporary disk
node_start --node-key "$T/outside.key"
until_ok 10 test -e "$T/d/membership" || die "no list of nodes"
node_stop
cp -a "$T/d" "$T/alone"
node_start --node-key "$T/outside.key"
"$B/kvd" --node-data "$T/peer" --resp-port 0 --native-port $((P + 8)) --join "127.0.0.1:$N" \
    --token "$(ctl node token -q)" 2>"$T/peer.log" &
peer=$!
started="$started $peer"
until_ok 20 test -e "$T/outside.key.used" || die "the key of a member is not marked"
until_ok 20 grep -q link-up "$T/peer.log" || die "no peer"
node_stop
rm -r "$T/d"
refused 5 "$T/d holds no data" --node-key "$T/outside.key"
rm -rf "$T/d"

# ---- a copy from before the first join, which nobody dials ----
is_disputed() { cli set k v | grep -q 'another cluster expects'; }
copy_is_refused() { # EVIDENCE OPTION..
    text=$1
    shift
    "$B/kvd" --node-data "$T/alone" --node-key "$T/outside.key" --resp-port "$P" "$@" 2>"$T/copy.log" &
    pid=$!
    started="$started $pid"
    until_ok 20 cli ping && is_disputed || die "the copy takes writes in spite of $text"
    grep -q "older-copy.*$text" "$T/copy.log" || die "the log does not name $text"
    node_stop
}
copy_is_refused KEY.used --native-port $((P + 5))
rm "$T/outside.key.used"
cat >"$T/two.yaml" <<EOF
node: {id: 1}
cluster:
  id: $(od -An -tx1 -j 16 -N 16 "$T/alone/membership" | tr -d ' ')
  nodes:
    - {id: 1, host: 127.0.0.1, native: $((P + 5)), resp: $P, key: $("$B/kvd" --show-key "$T/outside.key")}
    - {id: 2, host: 127.0.0.2, native: $((P + 5)), resp: $P, key: $(printf a%063d 2)}
EOF
copy_is_refused cluster.nodes --config "$T/two.yaml"

# ---- the old peer dials a node that has lost its key too ----
is_ready() { curl -sf "http://127.0.0.1:$((P + 3))/readyz"; }
for start in first second; do
    "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" 2>"$T/$start.log" &
    pid=$!
    started="$started $pid"
    until_ok 20 grep -qF "founded-by-accident data=\"$T/d\"" "$T/$start.log" || die "the directory is not named"
    until_ok 5 is_disputed || die "the $start start takes writes, or was stopped by a stranger"
    cli eval 'return redis.call("set", KEYS[1], 1)' 1 k | grep -q 'another cluster' || die "a script writes"
    printf 'multi\nset a 1\nset b 1\nexec\n' | cli | grep -q 'another cluster' || die "a transaction writes"
    is_ready && die "the $start start is ready"
    node_stop
done
rm "$T/d/founded-by-accident"
node_start
until_ok 20 grep -q founded-by-accident "$T/kvd.log" || die "an established node does not log the call"
until_ok 5 is_ready && [ "$(cli set k v)" = OK ] || die "a stranger takes an established node out of service"
node_stop
kill -9 $peer
wait $peer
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
expect "a list for one machine" "configuration ok" "$("$B/kvd" --config "$T/any.yaml" --check-config)"
password=$(printf 'a-test-password\na-test-password\n' | "$B/kvctl" passwd 2>/dev/null) || die "passwd"
export REDISCLI_AUTH=a-test-password
there() { "$B/kvctl" --addr "127.0.0.5:$N" --key "$T/d/client.key" "$@"; }
hides() { [ "$(redis-cli -p "$1" config get "$2" | paste -sd ,)" = "$2," ]; } # PORT KEY: it is listed, but empty
for any in 0.0.0.0 ::; do
    rm -r "$T/d"
    node_start --native-host $any --resp-host $any --resp-password "$password"
    hides $((P + 2)) resp.password || die "CONFIG GET tells the password"
    for what in slots nodes shards; do
        redis-cli -h 127.0.0.5 -p $((P + 2)) cluster $what | grep -q '127\.0\.0\.5' || die "CLUSTER $what on $any"
    done
    expect "the native map on $any" 127.0.0.5 "$(there node list -o json | jq -r .host)"
    expect "the address to join" "127.0.0.5:$N" "$(there node add -o json | jq -r .join)"
    set -- --node-data "$T/joiner" --resp-port $((P + 9)) --native-port $((P + 8)) --join "127.0.0.1:$N" \
        --token "$(there node token -q)"
    if [ $any = :: ]; then
        refused 5 'restart that node with --advertise' "$@"
    else
        "$B/kvd" "$@" 2>"$T/joiner.log" &
        joiner=$!
        started="$started $joiner"
        until_ok 20 grep -q link-up "$T/joiner.log" || die "a node on the same machine does not join"
        until_ok 20 hides $((P + 9)) cluster.token || die "CONFIG GET tells the token"
        kill -9 $joiner
        wait $joiner
    fi
    node_stop
    rm -r "$T/joiner"
done
