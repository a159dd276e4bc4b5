#!/bin/sh
# kvctl user apply, and the mistakes that kvd --pod and kvctl node shrink refuse. The test `kubernetes` runs pods.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
cluster up --nodes 1 --base-port "$P" >/dev/null || die "the cluster does not start"
apply() { # RIGHTS
    echo "{\"shop\": {\"password_file\": \"$T/password\", \"rights\": $1}}" >"$T/users.json"
    kvctl user apply "$T/users.json"
}
rights() { kvctl user list -o json | jq -cS '.users[] | select(.name == "shop") | .rights'; }
shop() { redis-cli -h 127.0.0.1 -p "$P" --no-auth-warning --user shop --pass "$@" 2>&1; }
refuses() { # WHAT PATTERN COMMAND..
    what=$1 pattern=$2
    shift 2
    "$@" >"$T/said" 2>&1 && die "$what is accepted"
    grep -q -- "$pattern" "$T/said" || die "$what: says $(cat "$T/said")"
    echo "ok: $what is refused"
}

refuses "a missing password file" 'No such file' apply '{}'
echo first >"$T/password"
refuses "an unknown right" 'read, write or admin' apply '{"default": "all"}'
refuses "a list of rights" 'must be an object' apply '[]'
for wanted in '{"default":"write"}' '{"*":"read","default":"admin"}' '{"default":"read"}'; do
    apply "$wanted" >/dev/null || die "apply $wanted"
    expect "the rights follow the file" "$wanted" "$(rights)"
done
expect_nothing "a repeat changes nothing" apply '{"default":"read"}'
echo second >"$T/password"
apply '{"default":"write"}' >/dev/null || die "a new password"
expect "the new password works" OK "$(shop second set a 1)"
shop first get a | grep -q WRONGPASS || die "the old password still works"

refuses "shrinking to no pod" 'number of pods' kvctl node shrink 0
expect_nothing "nodes that are not pods stay" kvctl node shrink 1
pod() { timeout 10 "$B/kvd" --pod "$T/pod" --node-data "$T/data" --native-host 127.0.0.1 --resp-host 127.0.0.1 "$@"; }
mkdir "$T/pod"
refuses "a name without an ordinal" "pod's name" pod --advertise kvd.localhost
refuses "a pod with --bootstrap" 'leave out' pod --advertise kvd-0.localhost --bootstrap
refuses "a pod without its key" admin.key pod --advertise kvd-0.localhost
