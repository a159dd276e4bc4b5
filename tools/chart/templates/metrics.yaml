{{- if (.Values.metrics).podMonitor }}
{{- $name := include "kvd.name" . }}
# A PodMonitor takes even the user's name from a Secret.
apiVersion: v1
kind: Secret
{{ include "kvd.metadata" (dict "root" . "component" "metrics" "suffix" "-monitor") }}
data: {username: {{ b64enc "monitor" }}}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "kvd.metadata" (dict "root" . "component" "metrics" "labels" .Values.metrics.labels) }}
spec:
  jobLabel: app.kubernetes.io/name
  selector: {matchLabels: {{ include "kvd.selector" (list . "node") }}}
  podMetricsEndpoints:
    - port: http
      basicAuth:
        username: {name: {{ $name }}-monitor, key: username}
        password: {name: {{ include "kvd.secret" . | quote }}, key: password-monitor}
      {{- with (.Values.tls).secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ include "kvd.domain" $ }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
{{- end }}
