#!/bin/sh
# The Helm chart on a real API server, scheduler and controllers, all in a private network. kubelet.py runs the pods.
# PARTS chooses among guide, life, rendered and release, which kubernetes.py describes.
# test: soak no-sanitizer alone seconds=2400
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
tools=$(sh tools/deps kubernetes) || { echo "skipped: no Kubernetes; run sh tools/deps soak" && exit 0; }
export PATH="$tools:$PATH" HOME="$T" KUBECONFIG="$T/kubeconfig" no_proxy='*' NO_PROXY='*'

echo '127.0.0.1 localhost' >"$T/hosts"
printf 'passwd: files\ngroup: files\nhosts: files\n' >"$T/nsswitch.conf"
mount --bind "$T/hosts" /etc/hosts && mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf || die "mount"
ip link add switch type bridge mcast_snooping 0 2>/dev/null || { echo "skipped: no bridges here" && exit 0; }
ip addr add 10.77.0.1/16 dev switch && ip link set switch address 02:00:00:00:00:01 up || die "the bridge"

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout "$T/tls.key" -out "$T/tls.crt" 2>/dev/null \
    -addext 'subjectAltName=IP:127.0.0.1,IP:10.77.0.1,DNS:*.kvd-nodes.shop.svc.cluster.local' || die "openssl"
echo 'test,admin,admin,system:masters' >"$T/tokens"
cat >"$KUBECONFIG" <<END
{apiVersion: v1, kind: Config, current-context: test, users: [{name: test, user: {token: test}}],
 clusters: [{name: test, cluster: {server: "https://127.0.0.1:$P", certificate-authority: "$T/tls.crt"}}],
 contexts: [{name: test, context: {cluster: test, user: test, namespace: shop}}]}
END
sed -i '1i ---' "$KUBECONFIG"
daemon() { # PROGRAM OPTION..
    "$@" >"$T/$1.out" 2>&1 &
    started="$started $!"
}
store=http://127.0.0.1:$((P + 1))
daemon etcd --data-dir "$T/etcd" --unsafe-no-fsync --listen-client-urls "$store" --advertise-client-urls "$store" \
    --listen-peer-urls "http://127.0.0.1:$((P + 2))"
daemon kube-apiserver --etcd-servers "$store" --bind-address 0.0.0.0 --secure-port "$P" --authorization-mode RBAC \
    --advertise-address 10.77.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.78.0.0/24 \
    --tls-cert-file "$T/tls.crt" --tls-private-key-file "$T/tls.key" --token-auth-file "$T/tokens" \
    --service-account-issuer test --service-account-key-file "$T/tls.key" \
    --service-account-signing-key-file "$T/tls.key" --feature-gates PodTopologyLabelsAdmission=true \
    --disable-admission-plugins TaintNodesByCondition
# On a busy machine, polling with kubectl would take the processor from the API server.
until_ok 120 curl --silent --fail --cacert "$T/tls.crt" "https://127.0.0.1:$P/readyz" ||
    die "the API server does not start: $(tail -n 5 "$T/kube-apiserver.out")"
controllers=statefulset,job,deployment,replicaset,disruption,endpointslice,garbagecollector,serviceaccount
daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --controllers $controllers,persistentvolume-binder,pvc-protection,resourcequota
daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0

# shellcheck disable=SC2086 # a list
/usr/bin/python3 -B -u tests/e2e/kubernetes.py "$T" "$(realpath "$B")" "$P" ${PARTS:-guide life rendered release} ||
    die "the chart"
