{{- $name := include "kvd.name" . }}
{{- $labels := include "kvd.labels" (list . "node") }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secretName) }}
{{- $checksum := dict "checksum/config" (toJson .Values.config | sha256sum) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  # No pod is ready without a majority, so pods must start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ merge $checksum .Values.podAnnotations | toJson }}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 90
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.spread.hosts }}
          nodeTaintsPolicy: Honor
          labelSelector: {matchLabels: {{ $labels }}}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector: {matchLabels: {{ $labels }}}
      containers:
        - name: kvd
          {{- include "kvd.container" . | nindent 10 }}
          command: [kvd]
          args:
            - --pod=/run/kvd/pod
            - --config=/run/kvd/pod/kvd.yaml
            - --advertise=$(POD_NAME).{{ $name }}-nodes.{{ include "kvd.domain" . }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: KVD_NODE_DATA, value: /var/lib/kvd/data}
            - {name: KVD_NATIVE_HOST, value: "::"}
            - {name: KVD_RESP_HOST, value: "::"}
            - {name: KVD_KEY, value: /run/kvd/pod/admin.key}
          ports:
            - {name: redis, containerPort: 7400}
            - {name: native, containerPort: 7401}
            - {name: redis-cluster, containerPort: 7402}
            - {name: http, containerPort: 7403}
            - {name: sentinel, containerPort: 7404}
            - {name: replica, containerPort: 17405}
          resources: {{ toJson .Values.resources }}
          # The port stays closed while an empty pod waits for its cluster, and while a node checks its files.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
            timeoutSeconds: 5
            failureThreshold: 6
          # A node is unready while its replicas catch up, which holds back updates and evictions.
          readinessProbe:
            httpGet: {path: "/readyz?exclude=partitions", port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 3
          lifecycle:
            preStop: {exec: {command: [kvctl, node, may-stop, --timeout, 60s]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kvd}
            - {name: pod, mountPath: /run/kvd/pod, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /run/kvd/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: pod
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret: {name: {{ include "kvd.secret" . | quote }}, items: [{key: admin.key, path: admin.key}]}
              - configMap: {name: {{ $name }}, items: [{key: kvd.yaml, path: kvd.yaml}, {key: permit, path: permit}]}
              - downwardAPI:
                  items: [{path: zone, fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}]
        {{- with .Values.tls.secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .Values.storage.size }}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
