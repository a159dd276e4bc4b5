{{- $users := dict }}
{{- range $user, $rights := include "kvd.users" . | fromJson }}
{{- $_ := set $users $user (dict "rights" $rights "password_file" (print "/run/kvd/secret/password-" $user)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "kvd.metadata" (dict "root" . "component" "node") }}
data:
  # The update's Job checks this copy. Each node reads the one in its own pod.
  kvd.yaml: {{ include "kvd.config" . | quote }}
  update.sh: {{ .Files.Get "update.sh" | quote }}
  users.json: {{ toJson $users | quote }}
  pods: {{ quote .Values.replicas }}
  # The final dot keeps the resolver from trying its search domains.
  permit: {{ include "kvd.name" . }}-bootstrap.{{ include "kvd.domain" . }}.
