apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dwd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
data:
  dwd.toml: | {{- include "dwd.settings" . | trim | nindent 4 }}
{{- with (.Values.apply).file }}
binaryData:
  cluster.yaml: {{ b64enc . | quote }}
{{- end }}
