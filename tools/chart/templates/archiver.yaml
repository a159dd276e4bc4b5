{{- with .Values.archiver }}
{{- if .destination }}
{{- if not (or .claimName (hasPrefix "s3://" .destination)) }}
{{- fail "archiver.destination is a directory, so it needs archiver.claimName" }}
{{- end }}
{{- $labels := include "kvd.labels" (list $ "archiver") }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "kvd.name" $ }}-archiver
  labels: {{ $labels }}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      {{- include "kvd.pod" $ | nindent 6 }}
      containers:
        - name: archiver
          {{- include "kvd.kvctl" $ | nindent 10 }}
          args: {{ concat (list "backup" "follow" .destination) (toStrings .options) | toJson }}
          {{- with .envSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          resources: {{ toJson .resources }}
          volumeMounts:
            - {name: secret, mountPath: /run/kvd/secret, readOnly: true}
            {{- if .claimName }}
            - {name: archive, mountPath: /var/lib/kvd-archive}
            {{- end }}
      volumes:
        - {{ include "kvd.secretVolume" $ }}
        {{- with .claimName }}
        - {name: archive, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
{{- end }}
{{- end }}
