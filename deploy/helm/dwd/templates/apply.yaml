{{- define "dwd.kubectl" -}}
image: {{ required "apply.file needs apply.kubectlImage, an image with kubectl" .Values.apply.kubectlImage | quote }}
resources:
  requests: {cpu: 10m, memory: 64Mi}
  limits: {memory: 256Mi}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{- /* `apply` is missing after --reuse-values from an earlier chart. */ -}}
{{- if (.Values.apply).file -}}
{{- $name := include "dwd.name" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [pods], resourceNames: [{{ $name }}-0], verbs: [get]}
  - {apiGroups: [""], resources: [pods/exec], resourceNames: [{{ $name }}-0], verbs: [get, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-apply}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-apply, namespace: {{ .Release.Namespace | quote }}}
---
# Runs `dwctl apply` inside the first pod, so no credential leaves it. An invalid file fails Helm, and restarts no pod.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-apply
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 2
  template:
    spec:
      serviceAccountName: {{ $name }}-apply
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        {{- with include "dwd.user" . }}
        runAsUser: {{ . }}
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      imagePullSecrets: [{{ range .Values.image.pullSecrets }}{name: {{ quote . }}}, {{ end }}]
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      initContainers:
        # A bucket's profile may need all nodes.
        - name: wait
          command: [kubectl, rollout, status, statefulset/{{ $name }}, --timeout=1h]
          {{- include "dwd.kubectl" . | nindent 10 }}
      containers:
        - name: apply
          command:
            - kubectl
            - exec
            - {{ $name }}-0
            - --container=dwd
            - --
            - dwd-node
            - apply
            - /etc/dwd/cluster.yaml
            - {{ sha256sum .Values.apply.file | quote }}
          {{- include "dwd.kubectl" . | nindent 10 }}
{{- end }}
