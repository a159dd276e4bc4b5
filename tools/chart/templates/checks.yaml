{{- /* Refuses values that the schema cannot judge. This file renders no object. */}}
{{- $name := include "kvd.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,43}[a-z0-9])?$" $name) }}
{{- fail (print "the name " $name " must be a letter and up to 44 letters, digits and dashes; set fullnameOverride") }}
{{- end }}

{{- /* New names would leave the volumes behind. */}}
{{- $former := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if and .Release.IsUpgrade (not .Chart.IsRoot) (not .Values.fullnameOverride) $former }}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $former) "kvd" }}
{{- fail (print "the StatefulSet " .Release.Name " exists; set fullnameOverride to that name") }}
{{- end }}
{{- end }}

{{- if and .Values.existingSecret (not .Values.existingAdminSecret) }}
{{- fail "existingSecret needs existingAdminSecret, the name of the Secret that holds admin.key" }}
{{- end }}

{{- $config := include "kvd.config" . | fromJson }}
{{- range $key, $port := dict "resp.port" 7400 "native.port" 7401 "http.port" 7403 }}
{{- if ne (dig $key $port $config | int) $port }}{{ fail (print "config: " $key " must stay " $port) }}{{ end }}
{{- end }}
{{- range list "cluster.id" "cluster.join" "cluster.nodes" "cluster.token" "client.keys" "node.id" "node.key" }}
{{- if get $config . }}{{ fail (print "config: leave out " . ", which the pods choose themselves") }}{{ end }}
{{- end }}
{{- if and (get $config "tls.client_ca") (not (get $config "tls.client_optional")) }}
{{- fail "config: tls.client_ca needs tls.client_optional, because the probes show no certificate" }}
{{- end }}

{{- with .Values.archiver }}
{{- if and .standby (not .destination) }}{{ fail "archiver.standby needs archiver.destination" }}{{ end }}
{{- if and .destination (not .claimName) (not (hasPrefix "s3://" .destination)) }}
{{- fail "archiver.destination is a directory, so it needs archiver.claimName" }}
{{- end }}
{{- end }}
