{{- $name := include "kvd.name" . }}
{{- $keep := dict "helm.sh/resource-policy" "keep" }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if not .Values.existingAdminSecret }}
{{- $admin := (lookup "v1" "Secret" .Release.Namespace (print $name "-admin")).data | default $old }}
# Both Secrets outlive the release, as the volumes do.
apiVersion: v1
kind: Secret
{{ include "kvd.metadata" (dict "root" . "component" "node" "suffix" "-admin" "annotations" $keep) }}
immutable: true
data:
  admin.key: {{ get $admin "admin.key" | default (randBytes 32 | sha256sum | b64enc) | quote }}
{{- end }}
{{- if not .Values.existingSecret }}
{{- $data := omit $old "admin.key" }}
{{- range $user, $_ := include "kvd.users" . | fromJson }}
{{- $data = merge $data (dict (print "password-" $user) (randAlphaNum 32 | b64enc)) }}
{{- end }}
{{- /* The pods and hooks of chart 0.5.0 read admin.key here. So it stays for the upgrade that replaces them. */}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $live (not (dig "spec" "template" "metadata" "annotations" "kvd/config" "" $live)) }}
{{- $data = merge $data (pick $old "admin.key") }}
{{- end }}
---
# A user that is no longer listed stays in the cluster, so its password stays here.
apiVersion: v1
kind: Secret
{{ include "kvd.metadata" (dict "root" . "component" "node" "annotations" $keep) }}
data: {{ toJson $data }}
{{- end }}
