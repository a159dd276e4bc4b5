{{- $live := (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kvd.name" .)).spec | default dict }}
{{- $shrinks := gt (int $live.replicas) (int .Values.replicas) }}
{{- $hook := dict "helm.sh/hook" (ternary "pre-rollback,pre-upgrade" "pre-rollback" $shrinks)
                  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- /* This hook runs before the chart creates or renames its service account. */}}
{{- $account := ternary "" "default" (empty (.Values.serviceAccount).create) }}
# Drains and removes the nodes that the release no longer has. If that fails, Helm leaves the StatefulSet as it is.
# Any rollback runs it, since a stored revision cannot know the later size.
apiVersion: batch/v1
kind: Job
{{ include "kvd.metadata" (dict "root" . "component" "shrink" "suffix" "-shrink" "annotations" $hook) }}
spec:
  backoffLimit: 1
  template:
    {{- include "kvd.pod" (dict "root" . "component" "shrink" "annotations" (.Values.jobs).podAnnotations
                                "account" $account) | nindent 4 }}
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "kvd.kvctl" . | nindent 10 }}
          args: [node, shrink, {{ quote .Values.replicas }}, --timeout, {{ quote .Values.drainTimeout }}]
          resources: {{ (.Values.jobs).resources | default dict | toJson }}
          volumeMounts:
            - {name: admin, mountPath: /run/kvd/admin, readOnly: true}
      volumes:
        - {{ include "kvd.adminVolume" . | indent 10 | trim }}
