{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "dwd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dwd.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "dwd.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      scheme: {{ include "dwd.scheme" . }}
      {{- if ne .Values.tls.source "none" }}
      tlsConfig:
        serverName: {{ include "dwd.host" . }}
        ca:
          secret: {name: {{ include "dwd.tlsSecret" . }}, key: ca.crt}
      {{- end }}
      # The dashboards and the rules need these three labels.
      relabelings:
        - {targetLabel: cluster, replacement: {{ include "dwd.clusterName" . | quote }}}
        - {targetLabel: dwd_region, replacement: {{ .Values.region | quote }}}
        - {targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "dwd.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dwd.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "rules.yaml" | nindent 2 }}
{{- end }}
