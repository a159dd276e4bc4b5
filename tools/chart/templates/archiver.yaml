{{- with .Values.archiver }}
{{- if .destination }}
{{- $command := ternary (list "follow" .destination) (list "restore" .destination "--follow") (empty .standby) }}
apiVersion: apps/v1
kind: Deployment
{{ include "kvd.metadata" (dict "root" $ "component" "archiver" "suffix" "-archiver") }}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {{ include "kvd.selector" (list $ "archiver") }}}
  template:
    {{- include "kvd.pod" (dict "root" $ "component" "archiver" "annotations" .podAnnotations) | nindent 4 }}
      containers:
        - name: archiver
          {{- include "kvd.kvctl" $ | nindent 10 }}
            {{- include "kvd.items" $.Values.extraEnv | nindent 12 }}
          args: {{ concat (list "backup") $command (.options | default list | toStrings) | toJson }}
          {{- with .envSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          resources: {{ .resources | default dict | toJson }}
          volumeMounts:
            - {name: admin, mountPath: /run/kvd/admin, readOnly: true}
            {{- if .claimName }}
            - {name: archive, mountPath: /var/lib/kvd-archive}
            {{- end }}
            {{- include "kvd.items" $.Values.extraVolumeMounts | nindent 12 }}
      volumes:
        - {{ include "kvd.adminVolume" $ | indent 10 | trim }}
        {{- with .claimName }}
        - {name: archive, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- include "kvd.items" $.Values.extraVolumes | nindent 8 }}
{{- end }}
{{- end }}
