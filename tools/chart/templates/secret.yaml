{{- if not .Values.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "kvd.name" .)).data | default dict }}
# The Secret outlives the release, as the volumes do.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "kvd.name" . }}
  labels: {{ include "kvd.labels" (list . "node") }}
  annotations: {helm.sh/resource-policy: keep}
data:
  admin.key: {{ get $old "admin.key" | default (randBytes 32 | sha256sum | b64enc) | quote }}
  {{- range $user, $_ := include "kvd.users" . | fromJson }}
  password-{{ $user }}: {{ get $old (print "password-" $user) | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
