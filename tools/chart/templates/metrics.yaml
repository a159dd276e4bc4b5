{{- if .Values.metrics.podMonitor }}
{{- $name := include "kvd.name" . }}
# A PodMonitor takes even the user's name from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-monitor
  labels: {{ include "kvd.labels" (list . "metrics") }}
data: {username: {{ b64enc "monitor" }}}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{ merge (include "kvd.labels" (list . "metrics") | fromJson) .Values.metrics.labels | toJson }}
spec:
  jobLabel: app.kubernetes.io/name
  selector: {matchLabels: {{ include "kvd.labels" (list . "node") }}}
  podMetricsEndpoints:
    - port: http
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ include "kvd.secret" . | quote }}, key: password-monitor}
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ include "kvd.domain" $ }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
{{- end }}
