{{/*
helm upgrade --reuse-values hides the defaults of values that the installed chart did not have, and null removes a
default. So the templates take a missing value for an empty one, as in (.Values.jobs).resources.
*/}}

{{/* As a dependency, the chart adds its name or alias, because the parent's objects have the release's name. */}}
{{- define "kvd.name" -}}
{{ .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-" .Chart.Name) .Chart.IsRoot) }}
{{- end }}

{{- define "kvd.domain" }}{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}
{{- define "kvd.secret" }}{{ .Values.existingSecret | default (include "kvd.name" .) }}{{ end }}

{{- define "kvd.adminSecret" -}}
{{ .Values.existingAdminSecret | default (print (include "kvd.name" .) "-admin") }}
{{- end }}

{{- define "kvd.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{ $account.name | default (ternary "default" (include "kvd.name" .) (empty $account.create)) }}
{{- end }}

{{/* Lays a list of maps over each other, and returns JSON. A later entry wins, and null removes one. */}}
{{- define "kvd.overlay" -}}
{{- $result := dict }}
{{- range . }}
{{- range $key, $value := . }}
{{- $_ := set $result $key $value }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $result }}
{{- end }}

{{/* Like kvd.overlay, for labels and annotations, whose values must be strings. */}}
{{- define "kvd.texts" -}}
{{- $result := include "kvd.overlay" . | fromJson }}
{{- range $key, $value := $result }}
{{- if not (kindIs "string" $value) }}{{ $_ := set $result $key (toJson $value) }}{{ end }}
{{- end }}
{{- toJson $result }}
{{- end }}

{{/* Takes a list of the context and a component. A StatefulSet's selector can never change. */}}
{{- define "kvd.selector" -}}
{{ dict "app.kubernetes.io/name" "kvd" "app.kubernetes.io/instance" (include "kvd.name" (first .))
        "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/* An object's metadata. Takes a dict of root, component, and optionally suffix, name, labels and annotations. */}}
{{- define "kvd.metadata" -}}
{{- $selector := include "kvd.selector" (list .root .component) | fromJson }}
{{- $release := dict "app.kubernetes.io/managed-by" .root.Release.Service
                     "app.kubernetes.io/version" .root.Chart.AppVersion -}}
metadata:
  name: {{ .name | default (print (include "kvd.name" .root) (.suffix | default "")) }}
  namespace: {{ quote .root.Release.Namespace }}
  labels: {{ include "kvd.texts" (list $release .root.Values.commonLabels .labels $selector) }}
  annotations: {{ include "kvd.texts" (list .root.Values.commonAnnotations .annotations) }}
{{- end }}

{{/*
The beginning of every pod template. Takes a dict of root, component and annotations, and optionally affinity, account
and token, which mounts the account's token. With fsGroup, a Secret's files belong to root and the group kvd.
*/}}
{{- define "kvd.pod" -}}
{{- $values := .root.Values }}
{{- $selector := include "kvd.selector" (list .root .component) | fromJson }}
{{- $restricted := dict "runAsNonRoot" true "runAsUser" 7400 "runAsGroup" 7400 "fsGroup" 7400
                        "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
metadata:
  labels: {{ include "kvd.texts" (list $values.commonLabels $values.podLabels $selector) }}
  annotations: {{ include "kvd.texts" (list .annotations) }}
spec:
  {{- /* Kubernetes would fill in the older field itself, and keep it through a rollback that deletes the account. */}}
  {{- range list "serviceAccountName" "serviceAccount" }}
  {{ . }}: {{ $.account | default (include "kvd.serviceAccount" $.root) | quote }}
  {{- end }}
  automountServiceAccountToken: {{ .token | default false }}
  enableServiceLinks: false
  imagePullSecrets: {{ $values.image.pullSecrets | default list | toJson }}
  nodeSelector: {{ include "kvd.texts" (list $values.nodeSelector) }}
  tolerations: {{ $values.tolerations | default list | toJson }}
  affinity: {{ .affinity | default (pick ($values.affinity | default dict) "nodeAffinity") | toJson }}
  {{- with $values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  securityContext: {{ include "kvd.overlay" (list $restricted $values.podSecurityContext) }}
{{- end }}

{{- define "kvd.container" -}}
{{- $restricted := dict "readOnlyRootFilesystem" true "allowPrivilegeEscalation" false
                        "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy | default "IfNotPresent" }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{ include "kvd.overlay" (list $restricted .Values.securityContext) }}
{{- end }}

{{/* Appends the entries of a list, such as extraVolumes, to a list in YAML. */}}
{{- define "kvd.items" }}{{ range . }}- {{ toJson . }}{{ "\n" }}{{ end }}{{ end }}

{{/*
A container that runs kvctl as the administrator, ending in its list of variables. Its pod needs kvd.adminVolume,
mounted at /run/kvd/admin. The first three pods exist at every size.
*/}}
{{- define "kvd.kvctl" -}}
{{- $name := include "kvd.name" . }}
{{- $addresses := list }}
{{- range until 3 }}
{{- $addresses = append $addresses (printf "%s-%d.%s-nodes.%s:7401" $name . $name (include "kvd.domain" $)) }}
{{- end -}}
{{ include "kvd.container" . }}
command: [kvctl]
env:
  - {name: KVD_ADDR, value: {{ join "," $addresses | quote }}}
  - {name: KVD_KEY, value: /run/kvd/admin/admin.key}
{{- end }}

{{- define "kvd.adminVolume" -}}
name: admin
secret:
  secretName: {{ include "kvd.adminSecret" . | quote }}
  items: [{key: admin.key, path: admin.key}]
  defaultMode: 288 # 0440
{{- end }}

{{/* Returns the users and their rights as JSON, with the user for metrics. */}}
{{- define "kvd.users" -}}
{{- $listed := ternary (dict "app" (dict "default" "write")) .Values.users (kindIs "invalid" .Values.users) }}
{{- $users := dict "monitor" (dict "*" "read") }}
{{- range $user, $rights := include "kvd.overlay" (list $listed) | fromJson }}
{{- $_ := set $users $user (include "kvd.overlay" (list $rights) | fromJson) }}
{{- end }}
{{- toJson $users }}
{{- end }}

{{/* Takes a list of a result, a prefix and nested settings, and adds the settings to the result under dotted keys. */}}
{{- define "kvd.flatten" -}}
{{- range $key, $value := last . }}
{{- if kindIs "map" $value }}{{ include "kvd.flatten" (list (first $) (print (index $ 1) $key ".") $value) }}
{{- else if not (kindIs "invalid" $value) }}{{ $_ := set (first $) (print (index $ 1) $key) $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Returns the nodes' configuration file. */}}
{{- define "kvd.config" -}}
{{- $name := include "kvd.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (printf "%s.%s" $name (include "kvd.domain" .)) }}
{{- $config := dict "http.names" (join "," $names) }}
{{- if (.Values.tls).secretName }}
{{- $config = merge $config (dict "tls.cert" "/run/kvd/tls/tls.crt" "tls.key" "/run/kvd/tls/tls.key") }}
{{- end }}
{{- include "kvd.flatten" (list $config "" .Values.config) }}
{{- toJson $config }}
{{- end }}
