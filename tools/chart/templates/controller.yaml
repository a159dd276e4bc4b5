{{- $name := include "kvd.name" . }}
{{- $metadata := dict "root" . "component" "controller" "suffix" "-controller" }}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade,post-rollback" "helm.sh/hook-weight" "1"
                  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}

{{- /* A pod that runs controller.sh. It has the nodes' variables and files, so that it can check their settings. */}}
{{- define "kvd.controllerPod" -}}
{{- $name := include "kvd.name" .root }}
{{- $values := .root.Values -}}
{{ include "kvd.pod" (dict "root" .root "component" .component "annotations" ($values.jobs).podAnnotations
                           "account" (print $name "-controller") "token" true) }}
  containers:
    - name: {{ .component }}
      {{- include "kvd.container" .root | nindent 6 }}
      command: [sh, /run/kvd/config/controller.sh, {{ .mode }}]
      resources: {{ ($values.jobs).resources | default dict | toJson }}
      env:
        - {name: SET, value: {{ quote $name }}}
        - {name: MAY_FOUND, value: {{ and .root.Release.IsInstall (not (empty $values.bootstrap)) | quote }}}
        {{- include "kvd.items" $values.extraEnv | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/kvd}
        - {name: config, mountPath: /run/kvd/config, readOnly: true}
        {{- if ($values.tls).secretName }}
        - {name: tls, mountPath: /run/kvd/tls, readOnly: true}
        {{- end }}
        {{- include "kvd.items" $values.extraVolumeMounts | nindent 8 }}
  volumes:
    - {name: data, emptyDir: {}}
    - {name: config, configMap: {name: {{ $name }}}}
    {{- with ($values.tls).secretName }}
    - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
    {{- end }}
    {{- include "kvd.items" $values.extraVolumes | nindent 4 }}
{{- end }}
# Replaces outdated pods, and lets the pods found a cluster once. controller.sh explains both.
apiVersion: apps/v1
kind: Deployment
{{ include "kvd.metadata" $metadata }}
spec:
  selector: {matchLabels: {{ include "kvd.selector" (list . "controller") }}}
  template:
    {{- include "kvd.controllerPod" (dict "root" . "component" "controller" "mode" "run") | nindent 4 }}
---
# Helm does not wait for a StatefulSet with the strategy OnDelete, so this hook does.
apiVersion: batch/v1
kind: Job
{{ include "kvd.metadata" (dict "root" . "component" "wait" "suffix" "-wait" "annotations" $hook) }}
spec:
  ttlSecondsAfterFinished: 86400
  podFailurePolicy:
    rules: [{action: FailJob, onExitCodes: {operator: In, values: [2]}}] # kvd refuses the settings
  template:
    {{- include "kvd.controllerPod" (dict "root" . "component" "wait" "mode" "wait") | nindent 4 }}
      restartPolicy: Never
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
  - {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [list]}
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [get], resourceNames: [{{ $name }}-controller]}
  - {apiGroups: [""], resources: [services], verbs: [list, create, patch], resourceNames: [{{ $name }}-permit]}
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
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-controller}
subjects: [{kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
