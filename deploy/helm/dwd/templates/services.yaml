# Routes S3 clients to the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dwd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "dwd.selector" . | nindent 4 }}
  ports:
    - {name: s3, port: {{ .Values.service.port }}, targetPort: s3}
---
# Gives each pod a DNS name. A pod needs its peers to become ready, so the names are published before that.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dwd.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dwd.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "dwd.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: admin, port: 7490, targetPort: admin}
