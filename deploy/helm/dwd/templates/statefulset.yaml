{{- $name := include "dwd.name" . -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- $strategy := dict "type" "RollingUpdate" "rollingUpdate" (dict "partition" 0) -}}
{{- /* `dwctl upgrade` owns the tag and the strategy of a running cluster. Helm must not overwrite them. */ -}}
{{- if .Values.upgrades.managed -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $strategy = .spec.updateStrategy -}}
{{- range .spec.template.spec.containers -}}
{{- if eq .name "dwd" }}{{ $tag = splitList ":" .image | last }}{{ end -}}
{{- end -}}
{{- end -}}
{{- range list .Values.image.tag $tag | compact -}}
{{- if not (regexMatch "^[0-9]+[.][0-9]+[.][0-9]+$" .) -}}
{{- fail (printf "`dwctl upgrade` needs an image tag like 1.3.0, not %s; retag the image, or set upgrades.managed=false" .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- /* The pre-flight check uses the daemon's mounts in an ephemeral container, where Kubernetes forbids subPath. */ -}}
{{- range .Values.extraVolumeMounts -}}
{{- if and $.Values.upgrades.managed (or .subPath .subPathExpr) -}}
{{- fail (printf "the mount %s has a subPath, which would block every upgrade; mount the whole volume" .name) -}}
{{- end -}}
{{- end -}}
{{- $image := printf "%s:%s" .Values.image.repository $tag -}}

{{- /* Settings shared by the init container and the daemon's container. */ -}}
{{- define "dwd.container" -}}
imagePullPolicy: {{ .Values.image.pullPolicy }}
env:
  - name: DWD_NODE_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: DWD_LISTEN_ADVERTISE
    value: $(DWD_NODE_NAME).{{ include "dwd.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7400
  - name: DWCTL_CLUSTER
    value: /var/lib/dwd/operator/cluster.json
  - name: MACHINE
    valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
  {{- with .Values.extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/dwd}
  - {name: settings, mountPath: /etc/dwd, readOnly: true}
  - {name: run, mountPath: /run/dwd}
  - {name: tmp, mountPath: /tmp}
  {{- if ne .Values.tls.source "none" }}
  - {name: tls, mountPath: /etc/dwd-tls, readOnly: true}
  {{- end }}
  {{- range .Values.devices }}
  - {name: device-{{ .name }}, mountPath: /srv/{{ .name }}}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{- define "dwd.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size | quote }}}}
{{- with .className }}
storageClassName: {{ . | quote }}
{{- end }}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # After a full stop, no pod becomes ready without a quorum, so the pods must start in parallel.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml $strategy | nindent 4 }}
  selector:
    matchLabels: {{- include "dwd.selector" . | nindent 6 }}
  template:
    metadata:
      # The labels contain no version, so that a new chart version alone restarts no pods.
      labels:
        {{- include "dwd.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/settings: {{ include "dwd.settings" . | sha256sum | quote }}
        kubectl.kubernetes.io/default-container: dwd
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}
      # A Service named dwd would set DWD_PORT, and dwd rejects DWD_ variables that are not settings.
      enableServiceLinks: false
      # Lets the pause container reap processes left by drills, and a new release identify the daemon's ports.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: {{ add .Values.stop.noticeSeconds .Values.stop.drainSeconds 25 }}
      securityContext:
        runAsNonRoot: true
        {{- with include "dwd.user" . }}
        runAsUser: {{ . }}
        runAsGroup: {{ . }}
        fsGroup: {{ . }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "dwd.selector" . | nindent 18 }}
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list .Values.zoneLabel "kubernetes.io/hostname" | compact | uniq }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels: {{- include "dwd.selector" $ | nindent 20 }}
            {{- end }}
      {{- with .Values.zoneLabel }}
      topologySpreadConstraints:
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "dwd.selector" $ | nindent 14 }}
      {{- end }}
      initContainers:
        - name: prepare
          image: {{ $image | quote }}
          command:
            - dwd
            - pod
            - prepare
            - --config=/etc/dwd/dwd.toml
            - --cluster-name={{ include "dwd.clusterName" . }}
            - --machine=$(MACHINE)
            - --zone-label={{ .Values.zoneLabel }}
            - --zone-file=/run/dwd/zone
          {{- include "dwd.container" . | nindent 10 }}
      containers:
        - name: dwd
          image: {{ $image | quote }}
          # No preStop hook is needed: on SIGTERM the daemon becomes unready, transfers leadership and drains.
          command: [sh, -ec, 'DWD_NODE_ZONE="`cat /run/dwd/zone`" exec dwd run --config=/etc/dwd/dwd.toml']
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: s3, containerPort: 7480}
            - {name: admin, containerPort: 7490}
            {{- if (.Values.regions).enabled }}
            - {name: regions, containerPort: 7410}
            {{- end }}
            {{- if (.Values.postgres).enabled }}
            - {name: postgres, containerPort: 7432}
            {{- end }}
          {{- $scheme := include "dwd.scheme" . | upper }}
          # Not /health/started: a restart does not help a node that waits for a quorum.
          startupProbe:
            httpGet: {path: /health/live, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 450
          livenessProbe:
            httpGet: {path: /health/live, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Passes once the node has caught up, so the next pod is not stopped too early. A new node also waits until
          # the layout includes it.
          readinessProbe:
            httpGet: {path: /health/ready, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          {{- include "dwd.container" . | nindent 10 }}
      volumes:
        - name: settings
          configMap: {name: {{ $name }}}
        - name: run
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        {{- if ne .Values.tls.source "none" }}
        - name: tls
          secret: {secretName: {{ include "dwd.tlsSecret" . }}, defaultMode: 288} # 0440
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec: {{- include "dwd.claim" .Values.storage | nindent 8 }}
    {{- range .Values.devices }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: device-{{ .name }}}
      spec: {{- include "dwd.claim" . | nindent 8 }}
    {{- end }}
