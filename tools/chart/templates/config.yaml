{{- $name := include "kvd.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (printf "%s.%s" $name (include "kvd.domain" .)) }}
{{- $config := dict "http.names" (join "," $names) }}
{{- if .Values.tls.secretName }}
{{- $config = merge $config (dict "tls.cert" "/run/kvd/tls/tls.crt" "tls.key" "/run/kvd/tls/tls.key") }}
{{- end }}
{{- $users := dict }}
{{- range $user, $rights := include "kvd.users" . | fromJson }}
{{- $_ := set $users $user (dict "rights" $rights "password_file" (print "/run/kvd/secret/password-" $user)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ include "kvd.labels" (list . "node") }}
data:
  kvd.yaml: {{ merge (deepCopy .Values.config) $config | toJson | quote }}
  users.json: {{ toJson $users | quote }}
  # The final dot keeps the resolver from trying its search domains.
  permit: {{ $name }}-bootstrap.{{ include "kvd.domain" . }}.
