#!/bin/sh
# kvd --pod without Kubernetes: a removed pod joins again, empty pods found no cluster beside one that has data, and a
# founder that the others refuse starts over.
# test: soak
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
for ordinal in 0 1 2 3 4; do echo "10.9.0.$((ordinal + 1)) kvd-$ordinal.nodes"; done >"$T/hosts"
echo '10.9.0.9 permit.nodes' >>"$T/hosts"
printf 'passwd: files\ngroup: files\nhosts: files\n' >"$T/nsswitch.conf"
mount --bind "$T/hosts" /etc/hosts && mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf || die "mount"
ip addr add 10.9.0.100/24 dev lo || die "the addresses"
mkdir "$T/pod" && "$B/kvd" --make-key "$T/pod/admin.key" >/dev/null && echo permit.nodes >"$T/pod/permit" || die "files"

start() { # ORDINAL..
    for pod; do
        mkdir -p "$T/volume-$pod"
        "$B/kvd" --pod "$T/pod" --advertise "kvd-$pod.nodes" --native-host "10.9.0.$((pod + 1))" \
            --node-data "$T/volume-$pod/data" 2>"$T/$pod.log" &
        echo $! >"$T/$pod.pid"
        started="$started $!"
    done
}
stop() { for pod; do kill -9 "$(cat "$T/$pod.pid")"; wait "$(cat "$T/$pod.pid")"; done 2>/dev/null; }
at() { pod=$1 && shift && "$B/kvctl" --addr "kvd-$pod.nodes:7401" --key "$T/pod/admin.key" "$@"; }
cluster_id() { at 0 node add | grep -o -m 1 'kvd2-[0-9a-f]*'; } # from a join token
logs() { grep -q "$2" "$T/$1.log"; } # ORDINAL PATTERN

start 0 1 2 3
at 0 ready --timeout 30s && at 3 ready --timeout 30s && at 0 put kept 1 >/dev/null || die "no cluster"
at 0 node shrink 3 --timeout 1m >/dev/null || die "shrink"
until_ok 20 logs 3 'was removed' || die "pod 3 does not hear that it was removed"
stop 0 1 2 3
start 3
until_ok 20 logs 3 pod-was-removed || die "a removed pod that reaches no other starts as its old node"
start 0 1 2
at 3 ready --timeout 30s || die "the removed pod does not join again"
expect "the cluster has its data" 1 "$(at 3 get kept -o raw)"
first_id=$(cluster_id)

# The permit still resolves, as it does after a second helm install.
stop 0 1 2 3
rm -r "$T/volume-0" "$T/volume-1"
start 0 1
until_ok 20 logs 0 link-up && until_ok 20 logs 1 link-up || die "the empty pods do not meet"
at 0 put second 1 --timeout 5s 2>/dev/null && die "two empty pods found a second cluster"
start 2
until_ok 20 logs 0 pod-starts-over && until_ok 20 logs 1 pod-starts-over || die "pod 2 does not stop the founding"
echo "ok: empty pods found no cluster beside one with data"

# Five pods found the cluster together. Three of them then lose their volumes, while the other two are down or run.
stop 0 1 2
rm -r "$T"/volume-?
echo 5 >"$T/pod/pods"
start 0 1 2 3 4
at 4 ready --timeout 1m && at 0 put kept 2 >/dev/null || die "five pods found no cluster"
stop 0 1 2 3 4
rm -r "$T/volume-0" "$T/volume-1" "$T/volume-2"
start 0 1 2
for pod in 0 1 2; do until_ok 30 logs $pod link-up || die "the empty pods do not meet"; done
at 0 put second 1 --timeout 5s 2>/dev/null && die "three empty pods of five found a second cluster"
start 3 4
for pod in 0 1 2; do until_ok 30 logs $pod pod-starts-over || die "the pods with data do not stop the founding"; done
echo "ok: no cluster is founded until every pod has answered"

# Restarts the pods that have ended, as a kubelet does, and asks the first one whether the cluster is ready.
is_ready_after_restarts() { # ORDINAL..
    for ordinal; do
        if logs "$ordinal" ' stopped '; then wait "$(cat "$T/$ordinal.pid")"; start "$ordinal"; fi
    done
    at "$1" ready --timeout 1s
}

# A standby may have the primary's admin.key and its number of pods.
stop 0 1 2 3 4
rm -r "$T"/volume-?
echo 3 >"$T/pod/pods"
start 0 1 2
at 0 ready --timeout 30s && second_id=$(cluster_id) && [ -n "$second_id" ] || die "no second cluster"
[ "$second_id" != "$first_id" ] || die "two clusters have the id $first_id"
echo "ok: each cluster has an id of its own"

# The number of pods changes while two of them wait for the third.
stop 0 1 2
rm -r "$T"/volume-?
start 0 1
until_ok 20 logs 0 link-up && until_ok 20 logs 1 link-up || die "the empty pods do not meet"
echo 4 >"$T/pod/pods"
start 2 3
until_ok 30 is_ready_after_restarts 0 1 2 3 && at 0 put kept 3 >/dev/null || die "the founders stay stuck"
echo "ok: founders that differ in the number of pods start over"

# The cluster is installed again with another number of pods, and an empty pod starts before the others.
at 1 ready --timeout 30s && at 2 ready --timeout 30s && at 3 ready --timeout 30s || die "the cluster is not ready"
stop 0 1 2 3
rm -r "$T/volume-0"
echo 5 >"$T/pod/pods"
start 0
until_ok 20 logs 0 bootstrap-waiting || die "the empty pod is no founder"
start 1 2 3
until_ok 30 is_ready_after_restarts 0 || die "the empty pod stays a founder"
expect "a founder that meets a cluster joins it" 3 "$(at 0 get kept -o raw)"
