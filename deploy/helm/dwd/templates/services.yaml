# Routes clients to the pods that are ready.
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
  {{- if $.Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  selector: {{- include "dwd.selector" . | nindent 4 }}
  ports:
    - {name: s3, port: {{ .Values.service.port }}, targetPort: s3}
    {{- if (.Values.postgres).enabled }}
    - {name: postgres, port: 7432, targetPort: postgres}
    {{- end }}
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
  {{- if $.Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  publishNotReadyAddresses: true
  selector: {{- include "dwd.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 7400, targetPort: grpc}
    - {name: admin, port: 7490, targetPort: admin}
{{- if (.Values.regions).enabled }}
{{- range until (min 3 .Values.replicas | int) }}
---
# An endpoint of this region. It leads to one pod, because the other regions choose among endpoints themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dwd.name" $ }}-regions-{{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "dwd.labels" $ | nindent 4 }}
  {{- with $.Values.regions.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.regions.serviceType | default "ClusterIP" }}
  {{- if $.Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "dwd.name" $ }}-{{ . }}
  ports:
    - {name: regions, port: 7410, targetPort: regions}
{{- end }}
{{- end }}
