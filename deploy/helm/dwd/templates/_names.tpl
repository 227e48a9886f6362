{{/* A StatefulSet with a name of more than 52 characters cannot create pods. */}}
{{- define "dwd.name" -}}
{{- $name := ternary .Release.Name (printf "%s-dwd" .Release.Name) (contains "dwd" .Release.Name) -}}
{{- if or (gt (len $name) 52) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) -}}
{{- fail (printf "%s must start with a letter, and have at most 52 letters, digits and hyphens" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Name of cluster-scoped resources. A namespace cannot contain a dot, so the name is unique per release. */}}
{{- define "dwd.globalName" -}}
{{ include "dwd.name" . }}.{{ .Release.Namespace }}
{{- end -}}

{{- define "dwd.clusterName" -}}
{{ .Values.clusterName | default (include "dwd.name" .) }}
{{- end -}}

{{- define "dwd.tlsSecret" -}}
{{ ternary .Values.tls.secretName (printf "%s-tls" (include "dwd.name" .)) (eq .Values.tls.source "secret") }}
{{- end -}}

{{- define "dwd.scheme" -}}
{{ ternary "http" "https" (eq .Values.tls.source "none") }}
{{- end -}}

{{/* Empty if the platform assigns the ID. The value is missing after --reuse-values from an earlier chart. */}}
{{- define "dwd.user" -}}
{{- if ne (toString .Values.runAsUser) "auto" }}{{ .Values.runAsUser | default 7400 | int64 }}{{ end -}}
{{- end -}}

{{- define "dwd.host" -}}
{{ include "dwd.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* Comma-separated names in the S3 and REST certificate. `localhost` is for port-forward. */}}
{{- define "dwd.dnsNames" -}}
{{- $name := include "dwd.name" . -}}
{{- $host := include "dwd.host" . -}}
{{- $names := list $host (printf "%s.%s" $host .Values.clusterDomain) (printf "%s.%s" $name .Release.Namespace) $name "localhost" -}}
{{- $pods := printf "*.%s-nodes.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain -}}
{{ concat $names (list $pods) .Values.tls.dnsNames | uniq | join "," }}
{{- end -}}

{{- define "dwd.selector" -}}
app.kubernetes.io/name: dwd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "dwd.labels" -}}
{{ include "dwd.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}
