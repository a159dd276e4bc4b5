{{- define "kvd.name" -}}
{{ if gt (len .Release.Name) 45 }}{{ fail "the name of the release may have 45 characters" }}{{ end -}}
{{ .Release.Name }}
{{- end }}

{{- define "kvd.domain" }}{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}
{{- define "kvd.secret" }}{{ .Values.existingSecret | default (include "kvd.name" .) }}{{ end }}

{{/* The users as JSON, with the one for metrics. */}}
{{- define "kvd.users" }}{{ merge (deepCopy .Values.users) (dict "monitor" (dict "*" "read")) | toJson }}{{ end }}

{{/* The native addresses of the first three pods, which exist at every size. */}}
{{- define "kvd.addresses" -}}
{{ range $i := until 3 }}{{ if $i }},{{ end -}}
{{ include "kvd.name" $ }}-{{ $i }}.{{ include "kvd.name" $ }}-nodes.{{ include "kvd.domain" $ }}:7401
{{- end }}
{{- end }}

{{/* Takes a list of the context and a component. */}}
{{- define "kvd.labels" -}}
{{ dict "app.kubernetes.io/name" "kvd" "app.kubernetes.io/instance" (first .).Release.Name
        "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/* What all pods share. With fsGroup, a Secret's files belong to root and the group kvd. */}}
{{- define "kvd.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 7400
  runAsGroup: 7400
  fsGroup: 7400
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "kvd.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A container that runs kvctl as the administrator. Its pod needs kvd.secretVolume, mounted at /run/kvd/secret. */}}
{{- define "kvd.kvctl" -}}
{{ include "kvd.container" . }}
command: [kvctl]
env:
  - {name: KVD_ADDR, value: {{ include "kvd.addresses" . | quote }}}
  - {name: KVD_KEY, value: /run/kvd/secret/admin.key}
{{- end }}

{{- define "kvd.secretVolume" -}}
{name: secret, secret: {secretName: {{ include "kvd.secret" . | quote }}, defaultMode: 288}}
{{- end }}

{{- /* Lists the existing volume claims of the pods after the first three. These pods found no cluster, so their volumes
       may hold the last copy of an earlier one. */}}
{{- define "kvd.laterClaims" -}}
{{- $names := list }}
{{- $pattern := printf "^data-%s-([3-9]|[1-9][0-9]+)$" (include "kvd.name" . | regexQuoteMeta) }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch $pattern .metadata.name }}{{ $names = append $names .metadata.name }}{{ end }}
{{- end }}
{{- join " " $names }}
{{- end }}
