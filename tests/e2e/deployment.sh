#!/bin/sh
# Runs the commands of docs/guide/deployment.md with installed programs, as an unprivileged user, on three machines that
# are network namespaces with host names. Then machines fail and change their addresses.
# test: soak no-sanitizer
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
. tests/e2e/lib_installed.sh
. tests/e2e/lib_machines.sh
in_tree install PREFIX="$T/prefix" >/dev/null || die "install"
machines_bin=$T/prefix/bin
machines_make db1 db2 db3
expect "the user" 1000 "$(on db1 id -u)"

# ---- the guide ----
replicated() { on db1 kvctl node list -o json | jq -es "length == 3 and all(.replicas == $1)"; }
token='' public_key=''
sed -n 's/^\(db[123]\)\$ /\1 /p' docs/guide/deployment.md >"$T/guide"
while read -r machine command <&4; do
    command=$(echo "$command" | sed "s/TOKEN/$token/; s/PASSWORD/secret/; s/PUBLIC_KEY/$public_key/")
    echo "$machine\$ $command"
    case $command in
    'kvd --advertise'* | 'kvd --join'* | 'kvd --tls'*)
        node_stop "$machine"
        node_start "$machine" "$command"
        continue
        ;;
    esac
    echo secret | on "$machine" "$command" >"$T/out" 2>"$T/err" || die "$command: $(cat "$T/out" "$T/err")"
    case $command in
    'kvctl node add') token=$(sed -n 's/^kvd --join db1:7401 --token //p' "$T/out") ;;
    'kvctl node list') until_ok 90 replicated 2 || die "replicas do not reach the new nodes: $(on db1 kvctl status)" ;;
    'kvd --make-key'* | 'kvd --show-key'*) public_key=$(cat "$T/out") ;;
    *' SET '*) expect "its answer" OK "$(tail -n 1 "$T/out" | sed 's/.*: //')" ;;
    *order:1) expect "its answer" paid "$(tail -n 1 "$T/out" | sed 's/.*: //')" ;;
    esac
done 4<"$T/guide"
[ "$(wc -l <"$T/guide")" -ge 15 ] || die "the guide has lost its commands"

# ---- every node admits the same clients ----
for machine in db1 db3; do
    told "$machine wants a password" NOAUTH "$(on $machine redis-cli -p 7400 GET order:1)"
done
seq 30 | sed 's/.*/put key& &/' >"$T/db1/puts"
expect "the first node's key works on all nodes" 30 "$(on db1 'kvctl <puts' | grep -c '^ok')"
told "another server key" "status: db2:7401: the node's key is not one of the pinned" \
    "$(on db3 kvctl --addr db2:7401 --key alice.key --server-key "$public_key" status 2>&1)"
told "an unknown name" "cannot connect to db9:7401: the host name does not resolve" \
    "$(on db3 kvctl --addr db9:7401 --key alice.key --timeout 1s get k 2>&1)"
alice() { on db3 kvctl --addr db3:7401 --key alice.key --timeout 20s "$@"; }

# ---- a machine keeps its name and changes its address, to IPv6 ----
node_stop db2
machine_move db2 22
node_start db2 kvd --tls-cert cert.pem --tls-key key.pem
node_kill db1
expect "db2 and db3 are a majority" 31 "$(alice incr key30)"
told "a refused connection" "cannot connect to db1:7401: connection refused" \
    "$(on db3 kvctl --addr db1:7401 --key alice.key --timeout 1s get k 2>&1)"

# ---- a node changes what it advertises, while the cluster needs it for a majority ----
node_stop db2
machine_move db2 23
sed '/db2/d' "$T/hosts" >"$T/hosts.new" && cat "$T/hosts.new" >"$T/hosts"
node_start db2 kvd --advertise fd00::23 --tls-cert cert.pem --tls-key key.pem
advertises() { alice node list -o json | jq -es "any(.id == $1 and .host == \"$2\" and .up)"; }
until_ok 30 advertises 2 fd00::23 || die "the new address is not taken: $(alice node list)"
expect "the majority is back" 32 "$(alice incr key30)"

# ---- the printed command alone adds a machine ----
machine_make db4 4
node_start db4 "$(alice node add -q)"
until_ok 30 advertises 4 fd00::4 || die "no node 4: $(alice node list)"
expect "it knows the users" paid \
    "$(on db3 redis-cli -p 7400 -h db4 --no-auth-warning --user shop -a secret GET order:1)"
grep -q 'audit user=alice .*action="KSTOKEN' "$T"/db*.log || die "the audit log does not name alice"
grep -q 'audit user=alice .*action="KVBACKUP 0 PIN' "$T/db3.log" || die "the audit log lacks the backup"

# ---- names of pods are longer than libkv's fields ----
domain=kvd-headless.a-namespace-with-a-long-name.svc.$(printf '%060d.%060d' 0 0).cluster.local
machine_make db5 5
printf '10.77.0.3 kvd-3.%s\n10.77.0.5 kvd-5.%s\n' "$domain" "$domain" >>"$T/hosts"
node_stop db3
node_start db3 kvd --advertise "kvd-3.$domain"
until_ok 30 advertises 3 "kvd-3.$domain" || die "the long name is not taken: $(alice node list)"
node_start db5 "$(alice node add -q | sed "s/--join [^ ]*/--join kvd-3.$domain:7401/")" --advertise "kvd-5.$domain"
until_ok 30 advertises 5 "kvd-5.$domain" || die "no node 5: $(alice node list)"
node_stop db5
node_start db5 kvd
until_ok 30 advertises 5 "kvd-5.$domain" || die "a restart loses the long name: $(alice node list)"
expect "a client dials it" 33 "$(on db3 kvctl --addr "kvd-5.$domain:7401" --key alice.key --timeout 20s incr key30)"
on db3 kvctl --addr "kvd-5.$domain:7401" --key alice.key --timeout 20s ready || die "ready does not take the long name"
told "cluster clients get it whole" "kvd-5.$domain:7402" \
    "$(on db3 redis-cli -p 7402 -h db4 --no-auth-warning --user shop -a secret CLUSTER NODES)"
