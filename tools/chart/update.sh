#!/bin/sh
# Replaces the outdated pods of the StatefulSet $SET, one at a time, and ends once all pods are current and ready.
# Kubernetes's own rolling update would delete a pod while another is down. This script evicts the pods instead, so
# that the disruption budget decides, as it does when a machine is drained.
set -eu
trap 'exit 143' TERM # Process 1 ignores a signal that has no handler.
account=/var/run/secrets/kubernetes.io/serviceaccount
namespace=namespaces/$(cat $account/namespace)
host=$KUBERNETES_SERVICE_HOST
case $host in *:*) host=[$host] ;; esac

api() { # PATH [CURL_OPTION..]
    path=$1 && shift
    printf 'Authorization: Bearer %s' "$(cat $account/token)" |
        curl --silent --show-error --fail --max-time 30 --noproxy '*' --cacert $account/ca.crt --header @- "$@" \
            "https://$host:$KUBERNETES_SERVICE_PORT/$path"
}

# Prints "done", "wait REASON" or "evict POD UID". A pod that is down anyway goes first, if the budget agrees.
decide() {
    statefulset=$(api "apis/apps/v1/$namespace/statefulsets/$SET" --retry 5) &&
        pods=$(api "api/v1/$namespace/pods?labelSelector=$SELECTOR" --retry 5) || return 1
    printf '%s' "$statefulset$pods" | jq --slurp --raw-output '
        .[0] as $set
        | [.[1].items[] | {
              name: .metadata.name, uid: .metadata.uid, is_leaving: (.metadata.deletionTimestamp != null),
              is_outdated: (.metadata.labels["controller-revision-hash"] != $set.status.updateRevision),
              is_ready: any(.status.conditions[]?; .type == "Ready" and .status == "True")
          }] as $pods
        | ($pods | map(select(.is_leaving or (.is_ready | not)))) as $down
        | ($pods | map(select(.is_outdated and (.is_leaving | not))) | sort_by(.is_ready | not) | last) as $next
        | if $set.status.observedGeneration != $set.metadata.generation then "wait the controller"
          elif $next != null and ($next.is_ready | not) then "evict \($next.name) \($next.uid)"
          elif $down != [] then "wait \($down | map(.name) | join(", "))"
          elif [($pods | length), $set.status.availableReplicas] | any(. != $set.spec.replicas) then "wait all pods"
          elif $next != null then "evict \($next.name) \($next.uid)"
          else "done" end'
}

kvd --check-config --config /run/kvd/config/kvd.yaml
before=
while :; do
    decision=$(decide)
    action=${decision%% *} subject=${decision#* }
    case $action in
    done) exit 0 ;;
    wait) [ "$decision" = "$before" ] || echo "waiting for $subject" ;;
    evict) # The budget refuses with the status 429, and the next round asks again.
        echo "evicting ${subject% *}"
        api "api/v1/$namespace/pods/${subject% *}/eviction" --output /dev/null --json '{
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"${subject% *}"'"},
            "deleteOptions": {"preconditions": {"uid": "'"${subject#* }"'"}}}' || :
        ;;
    esac
    before=$decision
    sleep 2
done
