{{- $name := include "dwd.name" . -}}
{{- $dnsNames := include "dwd.dnsNames" . -}}
{{- if eq .Values.tls.source "own" -}}
{{- /* Existing certificates are kept. The certificate is reissued when the names change, or after 550 of 825 days. */ -}}
{{- $authority := dict -}}
{{- $held := dict -}}
{{- with lookup "v1" "Secret" .Release.Namespace (printf "%s-authority" $name) -}}
{{- $authority = buildCustomCert (get .data "tls.crt") (get .data "tls.key") -}}
{{- $held = lookup "v1" "Secret" $.Release.Namespace (include "dwd.tlsSecret" $) -}}
{{- else -}}
{{- $authority = genCA (printf "%s authority" $name) 3650 -}}
{{- end -}}
{{- $data := get $held "data" -}}
{{- $notes := dig "metadata" "annotations" dict $held -}}
{{- $renewAt := get $notes "dwd/renew-after" -}}
{{- if or (ne (get $notes "dwd/dns-names") $dnsNames) (le $renewAt (now | date "2006-01-02")) -}}
{{- $made := genSignedCert $name nil (splitList "," $dnsNames | concat) 825 $authority -}}
{{- $data = dict "tls.crt" (b64enc $made.Cert) "tls.key" (b64enc $made.Key) "ca.crt" (b64enc $authority.Cert) -}}
{{- $renewAt = now | dateModify "13200h" | date "2006-01-02" -}}
{{- end -}}
# No pod mounts this Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-authority
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "dwd.tlsSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
  annotations:
    dwd/dns-names: {{ $dnsNames | quote }}
    dwd/renew-after: {{ $renewAt | quote }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- else if eq .Values.tls.source "cert-manager" -}}
# The daemons read a renewed certificate without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
spec:
  secretName: {{ include "dwd.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  dnsNames: {{- splitList "," $dnsNames | toYaml | nindent 4 }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth]
{{- end }}
