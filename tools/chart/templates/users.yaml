apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kvd.name" . }}-users
  labels: {{ include "kvd.labels" (list . "users") }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata: {labels: {{ include "kvd.labels" (list . "users") }}}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: users
          {{- include "kvd.kvctl" . | nindent 10 }}
          args: [user, apply, /run/kvd/config/users.json, --timeout, 5m]
          volumeMounts:
            - {name: secret, mountPath: /run/kvd/secret, readOnly: true}
            - {name: config, mountPath: /run/kvd/config, readOnly: true}
      volumes:
        - {{ include "kvd.secretVolume" . }}
        - {name: config, configMap: {name: {{ include "kvd.name" . }}}}
