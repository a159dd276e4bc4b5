#!/bin/sh
# What goes wrong in a first deployment says why: --check-config, paths with ~, a cluster that was never bootstrapped
# and whose nodes all move, a joiner that inherits a password from a file, and control characters on a terminal.
. "$(dirname "$0")/lib.sh"
B=$(cd "$B" && pwd)
told() { # WHAT PATTERN ANSWER
    printf '%s\n' "$3" | grep -q -- "$2" || die "$1: says '$3'"
    echo "ok: $1"
}
cd "$T" || exit 1

# ---- --check-config ----
cat >bad.yaml <<YAML
colour: red
raft: {lease: soon, election: 100ms}
node: {data: ~, key: $T/none/node.key}
client.keys: $T/none.keys
resp.users: $T/none.users
tls: {cert: $T/none.pem, key: $T/none.key}
limit.queue: 16
YAML
said=$(KVD_LOG_LEVEL=loud "$B/kvd" --check-config --config bad.yaml --advertise db1:7401 2>&1)
expect "a bad configuration" 2 $?
for pattern in 'bad.yaml:1: colour: unknown key' 'bad.yaml:2: raft.lease' 'bad.yaml:2: raft.election: at least' \
    'bad.yaml:3: node.data: "~"' 'node.key: .*no directory' 'client.keys: .*No such file' 'resp.users: .*No such file' \
    'tls.cert: .*No such file' 'tls.key: .*No such file' 'bad.yaml:7: limit.queue' KVD_LOG_LEVEL 'native.advertise'; do
    told "it reports $pattern" "$pattern" "$said"
done

# ---- ~ ----
start() { # NAME OPTIONS..
    name=$1
    shift
    : >"$name.log"
    HOME=$T/home "$B/kvd" --native-port "$N" --resp-port "$P" "$@" 2>"$name.log" &
    pid=$!
    started="$started $pid"
    until_ok 30 grep -q ' serving ' "$name.log" || die "$name does not start"
}
stop_all() {
    # shellcheck disable=SC2086 # a list
    kill $started && wait $started
    started=
}
echo 'node.data: ~' >tilde.yaml
told "node.data: ~" 'no value.* in YAML' "$("$B/kvd" --native-port "$N" --resp-port "$P" --config tilde.yaml 2>&1)"
mkdir home
echo 'node.data: ~/data' >tilde.yaml
start first --config tilde.yaml --resp-password "$(echo secret | "$B/kvctl" passwd)"
[ -e home/data/node.key ] && [ ! -e ./~ ] || die "the data is not in the home directory"
ctl() { "$B/kvctl" --addr "127.0.0.1:$N" --key home/data/client.key --timeout 20s "$@"; }

# ---- control characters ----
raw_key=$(printf 'k\033[2J\007\302\233\177')
ctl put "$raw_key" "$(printf 'a\033]0;title\007\302\233b\177\\é')" >/dev/null || die "put"
on_terminal() {
    script -qec "'$B/kvctl' --addr 127.0.0.1:$N --key home/data/client.key $*" /dev/null </dev/null | tr -d '\r'
}
key="'$raw_key'" # for the shell on the terminal
expect "get on a terminal" 'a\x1b]0;title\x07\xc2\x9bb\x7f\é' "$(on_terminal get "$key")"
controls=$(printf '[\033\007\177\233]')
is_hot() { ctl get "$raw_key" >/dev/null && on_terminal hot >"$T/hot" && grep -q 2J "$T/hot"; }
until_ok 20 is_hot || die "the key does not become hot"
LC_ALL=C grep -q "$controls" "$T/hot" && die "hot prints control characters"
for command in scan 'scan -o json' 'export - -q --format csv' 'export - -q' "keyspace show $key" "$key"; do
    on_terminal "$command" >"$T/shown"
    grep -q 2J "$T/shown" || die "$command does not print the key: $(cat "$T/shown")"
    LC_ALL=C grep -q "$controls" "$T/shown" && die "$command prints control characters"
done
expect "JSON on a terminal keeps its meaning" "$(ctl scan -o json | jq -c .value)" \
    "$(on_terminal scan -o json | jq -c .value)"
expect "-o raw is raw" "$(ctl get "$raw_key")" "$(on_terminal get "$key" -o raw)"

# ---- a node that joins with nothing but the printed command and its own address ----
# shellcheck disable=SC2046 # words
start second --node-data second --advertise 127.0.0.2 $(ctl node add -q | cut -d ' ' -f 2-)
told "it serves no data without AUTH" 'NOAUTH\|NOPERM\|closed\|reset' "$(redis-cli -h 127.0.0.2 -p "$P" DBSIZE 2>&1)"
knows_password() { [ "$(redis-cli -h 127.0.0.2 -p "$P" --no-auth-warning -a secret DBSIZE 2>&1)" = 1 ]; }
until_ok 20 knows_password || die "it does not take the cluster's password"
"$B/kvctl" --addr "127.0.0.2:$N" --key home/data/client.key put k v >/dev/null ||
    die "it does not take the cluster's key"
told "the list shows where they come from" 'default *files of node 1' "$(ctl user list)"
stop_all

# ---- a fixed list of nodes ----
"$B/kvd" --make-key client.key >clients.keys
for n in 1 2; do "$B/kvd" --make-key $n.key >$n.public; done
start_listed() { # NETWORK OPTIONS..
    network=$1
    shift
    printf 'cluster:\n  id: %032d\n  nodes:\n' 7 >listed.yaml
    for n in 1 2; do
        echo "    - {id: $n, host: $network.$n, native: $N, resp: $P, key: $(cat $n.public)}"
    done >>listed.yaml
    for n in 1 2; do
        start listed$n --config listed.yaml --node-id $n --node-data listed$n --node-key $n.key \
            --client-keys clients.keys --native-host "$network.$n" --resp-host "$network.$n" --resp-deadline 300ms "$@"
    done
}
start_listed 127.0.0
until_ok 20 grep -q link-up listed1.log || die "no link"
advice='never bootstrapped.*start every node once with --bootstrap'
knows_its_peer() { redis-cli -p "$P" SET k v | grep -q "$advice"; } # A link is up before its first heartbeat.
until_ok 20 knows_its_peer
# These commands span the moment at which the node declares itself cut off, which ends those that wait.
for try in 1 2 3 4 5; do
    told "Redis clients hear of the bootstrap, try $try" "$advice" "$(redis-cli -p "$P" SET k v)"
done
for command in 'put k v' status ready; do
    # shellcheck disable=SC2086 # words
    told "and so does kvctl $command" "$advice" \
        "$("$B/kvctl" --addr "127.0.0.1:$N" --key client.key --timeout 1s $command 2>&1)"
done
stop_all
start_listed 127.0.0 --bootstrap
"$B/kvctl" --addr "127.0.0.1:$N" --key client.key --timeout 20s put k v >/dev/null || die "the advice does not help"
until_ok 20 test -e listed1/access -a -e listed2/access || die "the nodes are not in the catalog"
stop_all
start_listed 127.0.5
has_moved() {
    [ "$("$B/kvctl" --addr "127.0.5.1:$N" --key client.key node list -o json | jq -r .host | xargs)" = \
        "127.0.5.1 127.0.5.2" ]
}
until_ok 30 has_moved || die "nodes that all moved do not find each other"
expect "their data" v "$("$B/kvctl" --addr "127.0.5.1:$N" --key client.key --timeout 20s get k)"
