{{- if and .Release.IsInstall .Values.bootstrap (not (include "kvd.laterClaims" .)) }}
# Empty pods may found a cluster only while this Service's name resolves, which is while the Job below runs. The Job
# ends once the cluster serves, and never runs again. So a cluster that loses all its volumes stays down.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvd.name" . }}-bootstrap
  labels: {{ include "kvd.labels" (list . "bootstrap") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "kvd.labels" (list . "bootstrap") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kvd.name" . }}-bootstrap
  labels: {{ include "kvd.labels" (list . "bootstrap") }}
spec:
  backoffLimit: 6
  template:
    metadata: {labels: {{ include "kvd.labels" (list . "bootstrap") }}}
    spec:
      {{- include "kvd.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: bootstrap
          {{- include "kvd.kvctl" . | nindent 10 }}
          args: [ready, --timeout, 1h]
          volumeMounts:
            - {name: secret, mountPath: /run/kvd/secret, readOnly: true}
      volumes:
        - {{ include "kvd.secretVolume" . }}
{{- end }}
