{{- $live := (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kvd.name" .)).spec | default dict }}
{{- $shrinks := gt (int $live.replicas) (int .Values.replicas) }}
# Drains and removes the nodes that the release no longer has. If that fails, Helm leaves the StatefulSet as it is.
# Any rollback runs it, since a stored revision cannot know the later size. That also stops a rollback to the first
# revision, with its bootstrap Job, while the cluster is lost.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kvd.name" . }}-shrink
  labels: {{ include "kvd.labels" (list . "shrink") }}
  annotations:
    helm.sh/hook: pre-rollback{{ if $shrinks }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata: {labels: {{ include "kvd.labels" (list . "shrink") }}}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "kvd.kvctl" . | nindent 10 }}
          args: [node, shrink, {{ quote .Values.replicas }}, --timeout, {{ quote .Values.drainTimeout }}]
          volumeMounts:
            - {name: secret, mountPath: /run/kvd/secret, readOnly: true}
      volumes:
        - {{ include "kvd.secretVolume" . }}
