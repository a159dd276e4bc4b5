{{- $users := dict }}
{{- range $user, $rights := include "kvd.users" . | fromJson }}
{{- $_ := set $users $user (dict "rights" $rights "password_file" (print "/run/kvd/secret/password-" $user)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
{{ include "kvd.metadata" (dict "root" . "component" "node") }}
data:
  kvd.yaml: {{ include "kvd.config" . | quote }} # Pods of chart 0.5.0 mount this copy until they are replaced.
  controller.sh: {{ .Files.Get "controller.sh" | quote }}
  users.json: {{ toJson $users | quote }}
  pods: {{ quote .Values.replicas }}
  # The final dot keeps the resolver from trying its search domains.
  permit: {{ include "kvd.name" . }}-permit.{{ include "kvd.domain" . }}.
