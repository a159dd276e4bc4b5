{{- /* A standby gets its users from the primary. */}}
{{- if not (.Values.archiver).standby }}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade,post-rollback"
                  "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: batch/v1
kind: Job
{{ include "kvd.metadata" (dict "root" . "component" "users" "suffix" "-users" "annotations" $hook) }}
spec:
  backoffLimit: 3
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "kvd.pod" (dict "root" . "component" "users" "annotations" (.Values.jobs).podAnnotations) | nindent 4 }}
      restartPolicy: Never
      containers:
        - name: users
          {{- include "kvd.kvctl" . | nindent 10 }}
          args: [user, apply, /run/kvd/config/users.json, --timeout, 5m]
          resources: {{ (.Values.jobs).resources | default dict | toJson }}
          volumeMounts:
            - {name: admin, mountPath: /run/kvd/admin, readOnly: true}
            - {name: secret, mountPath: /run/kvd/secret, readOnly: true}
            - {name: config, mountPath: /run/kvd/config, readOnly: true}
      volumes:
        - {{ include "kvd.adminVolume" . | indent 10 | trim }}
        - {name: secret, secret: {secretName: {{ include "kvd.secret" . | quote }}, defaultMode: 288}}
        - {name: config, configMap: {name: {{ include "kvd.name" . }}}}
{{- end }}
