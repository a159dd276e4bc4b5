#!/bin/sh
# The chart's controller.sh against an API server of files: which pod it evicts, and when it permits a founding.
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
account=/var/run/secrets/kubernetes.io/serviceaccount
mount -t tmpfs none /var/run && mount -t tmpfs none /var/lib && mkdir -p $account /var/lib/kvd "$T/bin" || die "mount"
echo shop >$account/namespace && echo token >$account/token

# This curl reads an object from the file of its kind, and logs a write as its path and its body.
cat >"$T/bin/curl" <<'END'
#!/bin/sh
body=
for word; do
    case $word in {*) body=$word ;; esac
done
path=${word#*/namespaces/shop/} && path=${path%%\?*}
if [ -n "$body" ]; then echo "$path $body" >>"$API/writes"; else cat "$API/${path%%/*}"; fi
END
# This sleep ends the script after its first round.
printf '#!/bin/sh\nkill $PPID\n' >"$T/bin/sleep"
chmod +x "$T/bin/curl" "$T/bin/sleep"
echo '{"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a", "uid": "1"}}' >"$T/serviceaccounts"

pods() { # SETTINGS STATE..; a state is old or new, and then -up or -down
    settings=$1 && shift
    jq -n '{items: [$ARGS.positional | to_entries[] | {
        metadata: {name: "kvd-\(.key)", uid: "u\(.key)", labels: {"controller-revision-hash": .value[:3]}},
        status: {conditions: [{type: "Ready", status: (if .value[4:] == "up" then "True" else "False" end)}]}}]}' \
        --args "$@" >"$T/pods"
    jq -n --arg settings "$settings" '($ARGS.positional | map(select(.[4:] == "up")) | length) as $up | {
        metadata: {generation: 1},
        spec: {replicas: 3, selector: {matchLabels: {a: "b"}},
               template: {metadata: {annotations: {"kvd/config": $settings}}}},
        status: {observedGeneration: 1, updateRevision: "new", readyReplicas: $up, availableReplicas: $up}}' \
        --args "$@" >"$T/statefulsets"
}
permit() { # [SELECTED_COMPONENT]
    jq -n '{items: [{spec: {selector: {"app.kubernetes.io/component": $ARGS.positional[]}}}]}' --args "$@" \
        >"$T/services"
}
claims() { jq -n '{items: [{metadata: {name: $ARGS.positional[]}}]}' --args "$@" >"$T/persistentvolumeclaims"; }
round() { # MODE [MAY_FOUND]
    : >"$T/writes"
    PATH=$T/bin:$(realpath "$B"):$PATH API=$T SET=kvd MAY_FOUND=${2:-true} KUBERNETES_SERVICE_HOST=api \
        KUBERNETES_SERVICE_PORT=1 timeout 60 sh tools/chart/controller.sh "$1" >"$T/said" 2>&1
}
evicted() { round run; sed -n 's|^pods/\(.*\)/eviction .*|\1|p' "$T/writes"; }
selected() { round run "$@"; sed -n 's|.*"app.kubernetes.io/component": "\(.*\)".*|\1|p' "$T/writes"; }

permit none
pods '{}' old-up old-up new-up
expect "the last outdated pod is evicted" kvd-1 "$(evicted)"
round wait
expect "the hook waits, and writes nothing" "143 0" "$? $(wc -c <"$T/writes")"
pods '{}' old-up old-down old-up
expect "a pod that is down goes first" kvd-1 "$(evicted)"
pods '{}' old-up old-up new-down
expect "no pod goes while a current one is down" "" "$(evicted)"
pods '{"log.format": "xml"}' old-up old-up old-up
expect "no pod goes for settings that kvd refuses" "" "$(evicted)"
round wait
expect "the hook fails for them" 2 $?
pods '{}' new-up new-up new-up
round wait
expect "the hook ends once all pods are current" 0 $?

claims data-kvd-0 data-kvd-2 data-kvd-cache-7 archive
pods '{}' new-down new-down new-down
expect "a permit that was used stays closed" "" "$(selected)"
rm "$T/services"
expect "a failed request is no missing permit" "" "$(selected)"
permit
expect "the first install opens the permit" controller "$(selected)"
expect "an upgrade does not" "" "$(selected false)"
claims data-kvd-0 data-kvd-3
expect "nor does an install beside a later pod's volume" "" "$(selected)"
grep -q 'claims exist: data-kvd-3$' "$T/said" || die "the controller does not name the claim: $(cat "$T/said")"
pods '{}' new-up new-up new-down
expect "a cluster that serves gets a closed permit" none "$(selected false)"
permit controller
expect "an open permit is closed" none "$(selected)"
