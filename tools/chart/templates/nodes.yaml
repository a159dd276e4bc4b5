{{- $name := include "kvd.name" . }}
{{- $labels := include "kvd.selector" (list . "node") }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty (.Values.tls).secretName) }}
{{- $affinity := .Values.affinity | default dict | deepCopy }}
{{- if eq .Values.spread.hosts "DoNotSchedule" }}
{{- /* A spread constraint counts only machines that take pods, so during a drain it would let two pods share one. */}}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromJson $labels)) }}
{{- $rules := $affinity.podAntiAffinity | default dict }}
{{- $_ := set $rules $required (append (get $rules $required | default list) $apart) }}
{{- $_ := set $affinity "podAntiAffinity" $rules }}
{{- end }}
{{- /* The settings are part of the pod, so a pod that restarts before its turn keeps the ones that work. */}}
{{- $annotations := merge (dict "kvd/config" (include "kvd.config" .)) (.Values.podAnnotations | default dict) }}
apiVersion: apps/v1
kind: StatefulSet
{{ include "kvd.metadata" (dict "root" . "component" "node") }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # No pod is ready without a majority, so the pods must start together.
  updateStrategy: {type: OnDelete, rollingUpdate: null} # controller.sh replaces the pods.
  minReadySeconds: 5
  selector: {matchLabels: {{ $labels }}}
  template:
    {{- include "kvd.pod" (dict "root" . "component" "node" "annotations" $annotations
                                "affinity" $affinity) | nindent 4 }}
      terminationGracePeriodSeconds: 90
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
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
            - {name: KVD_NODE_MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: KVD_NODE_DATA, value: /var/lib/kvd/data}
            - {name: KVD_NATIVE_HOST, value: "::"}
            - {name: KVD_RESP_HOST, value: "::"}
            - {name: KVD_KEY, value: /run/kvd/pod/admin.key}
            {{- include "kvd.items" .Values.extraEnv | nindent 12 }}
          ports:
            - {name: redis, containerPort: 7400}
            - {name: native, containerPort: 7401}
            - {name: redis-cluster, containerPort: 7402}
            - {name: http, containerPort: 7403}
            - {name: sentinel, containerPort: 7404}
            - {name: replica, containerPort: 17405}
          resources: {{ .Values.resources | default dict | toJson }}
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
            {{- if (.Values.tls).secretName }}
            - {name: tls, mountPath: /run/kvd/tls, readOnly: true}
            {{- end }}
            {{- include "kvd.items" .Values.extraVolumeMounts | nindent 12 }}
      volumes:
        - name: pod
          projected:
            defaultMode: 288 # 0440
            sources:
              - secret: {name: {{ include "kvd.adminSecret" . | quote }}, items: [{key: admin.key, path: admin.key}]}
              - configMap: {name: {{ $name }}, items: [{key: pods, path: pods}, {key: permit, path: permit}]}
              - downwardAPI:
                  items:
                    - {path: kvd.yaml, fieldRef: {fieldPath: "metadata.annotations['kvd/config']"}}
                    - {path: zone, fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        {{- with (.Values.tls).secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
        {{- include "kvd.items" .Values.extraVolumes | nindent 8 }}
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
{{ include "kvd.metadata" (dict "root" . "component" "node") }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
