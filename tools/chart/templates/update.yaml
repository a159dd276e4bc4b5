{{- $name := include "kvd.name" . }}
{{- $metadata := dict "root" . "component" "update" "suffix" "-update" }}
{{- $hook := dict "helm.sh/hook" "post-upgrade,post-rollback" "helm.sh/hook-weight" "1"
                  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $selector := list }}
{{- range $key, $value := include "kvd.selector" (list . "node") | fromJson }}
{{- $selector = append $selector (print $key "=" $value) }}
{{- end }}
# Checks the new settings, and replaces the nodes' pods. update.sh explains it.
apiVersion: batch/v1
kind: Job
{{ include "kvd.metadata" (merge (dict "annotations" $hook) $metadata) }}
spec:
  ttlSecondsAfterFinished: 86400
  podFailurePolicy:
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [2]}}] # kvd refuses the settings
  template:
    {{- include "kvd.pod" (dict "root" . "component" "update" "annotations" (.Values.jobs).podAnnotations
                                "account" (print $name "-update")) | nindent 4 }}
      restartPolicy: Never
      containers:
        - name: update
          {{- include "kvd.container" . | nindent 10 }}
          command: [sh, /run/kvd/config/update.sh]
          resources: {{ (.Values.jobs).resources | default dict | toJson }}
          env:
            - {name: SET, value: {{ quote $name }}}
            - {name: SELECTOR, value: {{ join "," $selector | quote }}}
            {{- include "kvd.items" .Values.extraEnv | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kvd}
            - {name: config, mountPath: /run/kvd/config, readOnly: true}
            {{- if (.Values.tls).secretName }}
            - {name: tls, mountPath: /run/kvd/tls, readOnly: true}
            {{- end }}
            {{- include "kvd.items" .Values.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        - {name: config, configMap: {name: {{ $name }}}}
        {{- with (.Values.tls).secretName }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
        {{- include "kvd.items" .Values.extraVolumes | nindent 8 }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "kvd.metadata" $metadata }}
{{- if dig "create" true (.Values.rbac | default dict) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "kvd.metadata" $metadata }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $name }}]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    resourceNames:
      {{- range until (int .Values.replicas) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "kvd.metadata" $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-update}
subjects: [{kind: ServiceAccount, name: {{ $name }}-update, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
