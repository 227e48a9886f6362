{{- /* The pods fill these Secrets. Helm does not touch keys that it does not manage. */ -}}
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
