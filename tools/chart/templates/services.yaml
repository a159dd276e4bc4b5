{{- $selector := include "kvd.selector" (list . "node") }}
apiVersion: v1
kind: Service
{{ include "kvd.metadata" (dict "root" . "component" "node" "annotations" (.Values.service).annotations) }}
spec:
  selector: {{ $selector }}
  ports:
    - {name: redis, port: 7400}
    - {name: native, port: 7401}
    - {name: redis-cluster, port: 7402}
    - {name: http, port: 7403}
    - {name: sentinel, port: 7404}
---
# This Service gives each pod its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
{{ include "kvd.metadata" (dict "root" . "component" "node" "suffix" "-nodes") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports: [{name: native, port: 7401}]
{{- if (.Values.networkPolicy).enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "kvd.metadata" (dict "root" . "component" "node") }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {{ omit (fromJson $selector) "app.kubernetes.io/component" | toJson }}}}]
      ports: [{port: native}]
    - from: {{ .Values.networkPolicy.clients | default (list (dict "podSelector" dict)) | toJson }}
      ports: [{port: redis}, {port: native}, {port: redis-cluster}, {port: http}, {port: sentinel}, {port: replica}]
{{- end }}
