{{- if .Values.networkPolicy.enabled -}}
{{- range list "postgres" "regions" -}}
{{- if and (get $.Values.networkPolicy .) (not (index $.Values .).enabled) -}}
{{- fail (printf "networkPolicy.%s needs %s.enabled=true" . .) -}}
{{- end -}}
{{- end -}}
# Only ingress is restricted, because backups, alerts and other regions can be at any address.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dwd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "dwd.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "dwd.selector" . | nindent 14 }}
    {{- /* A rule with an empty `from` would allow all sources. */}}
    {{- range $who, $port := dict "clients" "s3" "operators" "grpc" "monitors" "admin" "postgres" "postgres" "regions" "regions" }}
    {{- with get $.Values.networkPolicy $who }}
    - ports: [{port: {{ $port }}}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- end }}
{{- end }}
