{{- with .Values.serviceAccount }}
{{- if .create }}
apiVersion: v1
kind: ServiceAccount
{{ include "kvd.metadata" (dict "root" $ "component" "node" "name" .name "annotations" .annotations) }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
