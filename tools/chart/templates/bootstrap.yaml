{{- if and .Release.IsInstall .Values.bootstrap (not (include "kvd.laterClaims" .)) }}
# The pods found a cluster only if all of them are empty, and only while this Service's name resolves. That is while the
# Job below runs, which ends once the cluster serves. So a cluster that loses all its volumes stays down.
apiVersion: v1
kind: Service
{{ include "kvd.metadata" (dict "root" . "component" "bootstrap" "suffix" "-bootstrap") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "kvd.selector" (list . "bootstrap") }}
---
apiVersion: batch/v1
kind: Job
{{ include "kvd.metadata" (dict "root" . "component" "bootstrap" "suffix" "-bootstrap") }}
spec:
  backoffLimit: 6
  template:
    {{- include "kvd.pod" (dict "root" . "component" "bootstrap"
                                "annotations" (.Values.jobs).podAnnotations) | nindent 4 }}
      restartPolicy: Never
      containers:
        - name: bootstrap
          {{- include "kvd.kvctl" . | nindent 10 }}
          args: [ready, --timeout, 1h]
          resources: {{ (.Values.jobs).resources | default dict | toJson }}
          volumeMounts:
            - {name: admin, mountPath: /run/kvd/admin, readOnly: true}
      volumes:
        - {{ include "kvd.adminVolume" . | indent 10 | trim }}
{{- end }}
