#!/bin/sh
# usage: controller.sh run|wait
#
# run   Looks after the StatefulSet $SET. It replaces outdated pods, and lets the pods found a cluster once.
# wait  Changes nothing, and ends once all pods are current and ready. It exits with 2 if kvd refuses the settings.
#
# Kubernetes's own rolling update would delete a pod while another is down. This script evicts the pods instead, so
# that the disruption budget decides, as it does when a machine is drained.
set -u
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

query() { printf '%s' "$1" | jq --raw-output "$2"; } # JSON FILTER

# Empty pods found a cluster only while the name of the Service $SET-permit resolves. The Service selects this pod until
# the cluster first serves, and no pod from then on. The chart does not render it, so no upgrade, rollback or sync
# renews it. The service account owns it, so that it goes when the release is uninstalled.
write_permit() { # SELECTED_COMPONENT
    owner=$(api "api/v1/$namespace/serviceaccounts/$SET-controller") || return
    service=$(printf '%s' "$owner$statefulset" | jq --slurp --arg component "$1" '{
        apiVersion: "v1", kind: "Service",
        metadata: {name: "\(env.SET)-permit", labels: .[0].metadata.labels,
                   ownerReferences: [.[0] | {apiVersion, kind, name: .metadata.name, uid: .metadata.uid}]},
        spec: {clusterIP: "None",
               selector: (.[1].spec.selector.matchLabels + {"app.kubernetes.io/component": $component})}}')
    api "api/v1/$namespace/services/$SET-permit?fieldManager=kvd-controller&force=true" --request PATCH \
        --header 'Content-Type: application/apply-patch+yaml' --data "$service" --output /dev/null
}

update_permit() {
    permits=$(api "api/v1/$namespace/services?fieldSelector=metadata.name=$SET-permit") || return
    selected=$(query "$permits" '.items[0].spec.selector["app.kubernetes.io/component"]')
    [ "$selected" != none ] || return 0
    if [ "$(query "$statefulset" '.status.readyReplicas > 0')" = true ]; then
        write_permit none && echo "the cluster serves, so the pods will found no other"
    elif [ "$selected" = null ] && $MAY_FOUND; then
        # A volume beyond the last pod may hold the last copy of an earlier cluster, and no pod would notice it.
        claims=$(api "api/v1/$namespace/persistentvolumeclaims") || return
        later=$(query "$claims$statefulset" 'input.spec.replicas as $count | [.items[].metadata.name
            | select(capture("^data-\(env.SET)-(?<pod>[0-9]+)$").pod | tonumber >= $count)] | join(", ")') || return
        if [ -n "$later" ]; then
            echo "the pods may not found a cluster while these claims exist: $later"
        else
            write_permit controller && echo "the pods may found a cluster if all of them are empty"
        fi
    fi
}

# Prints "done", "wait REASON" or "evict POD UID". A pod that is down anyway goes first, if the budget agrees.
decide() {
    selector=$(query "$statefulset" '.spec.selector.matchLabels | to_entries | map("\(.key)=\(.value)") | join(",")')
    pods=$(api "api/v1/$namespace/pods?labelSelector=$selector") || return
    query "$pods$statefulset" '
        input as $set
        | [.items[] | {
              name: .metadata.name, uid: .metadata.uid, is_leaving: (.metadata.deletionTimestamp != null),
              is_outdated: (.metadata.labels["controller-revision-hash"] != $set.status.updateRevision),
              is_ready: any(.status.conditions[]?; .type == "Ready" and .status == "True")
          }] as $pods
        | ($pods | map(select(.is_leaving or (.is_ready | not)))) as $down
        | ($pods | map(select(.is_outdated and (.is_leaving | not))) | sort_by(.is_ready | not) | last) as $next
        | if $set.status.observedGeneration != $set.metadata.generation then "wait the StatefulSet"
          elif $next != null and ($next.is_ready | not) then "evict \($next.name) \($next.uid)"
          elif $down != [] then "wait \($down | map(.name) | join(", "))"
          elif [($pods | length), $set.status.availableReplicas] | any(. != $set.spec.replicas) then "wait all pods"
          elif $next != null then "evict \($next.name) \($next.uid)"
          else "done" end'
}

check_settings() {
    query "$statefulset" '.spec.template.metadata.annotations["kvd/config"]' >/var/lib/kvd/kvd.yaml &&
        kvd --check-config --config /var/lib/kvd/kvd.yaml
}

# The budget refuses with the status 429, and the next round asks again.
evict() { # POD UID
    api "api/v1/$namespace/pods/$1/eviction" --output /dev/null --json '{
        "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"$1"'"},
        "deleteOptions": {"preconditions": {"uid": "'"$2"'"}}}' && echo "evicted $1"
}

before=
while :; do
    pause=2
    if statefulset=$(api "apis/apps/v1/$namespace/statefulsets/$SET") && decision=$(decide); then
        action=${decision%% *} subject=${decision#* }
        [ "$1" = wait ] || update_permit
        if [ "$decision" != "$before" ]; then
            [ "$1" = run ] || check_settings >/dev/null || exit 2
            case $action in
            done) echo "all pods are current and ready" ;;
            wait) echo "waiting for $subject" ;;
            evict) echo "waiting for ${subject% *} to be replaced" ;;
            esac
        fi
        case $1-$action in
        wait-done) exit 0 ;;
        run-done) pause=10 ;;
        run-evict) check_settings >/dev/null && evict "${subject% *}" "${subject#* }" || pause=10 ;;
        esac
        before=$decision
    fi
    sleep $pause &
    wait $!
done
