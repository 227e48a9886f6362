{{- /* The pods fill these, and helm leaves alone the keys that it does not know. */ -}}
{{- range list "lobby" "s3" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "dwd.name" $ }}-{{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "dwd.labels" $ | nindent 4 }}
type: Opaque
{{- end }}
