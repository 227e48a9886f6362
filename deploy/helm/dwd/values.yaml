# docs/how-to/kubernetes.md says how to install this chart. values.schema.json refuses unknown keys.

image:
  # Where you pushed the image of deploy/docker/Dockerfile. Each tag is a release, like 1.1.0.
  repository: dwd
  # Empty: the chart's appVersion. While upgrades.managed is true, only a new cluster goes by it.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# One pod is one node. Six nodes allow the profile rs-4-2. Remove a node with dwctl before you lower this.
replicas: 3

# What people call the cluster. Empty: the name of the StatefulSet.
clusterName: ""
# Each region of a federation is a cluster, and so a release of this chart.
region: local
# The label that names a machine's zone. Data is spread over zones first. Reading it takes a ClusterRole.
# Empty: all nodes are in one zone.
zoneLabel: topology.kubernetes.io/zone
# The DNS domain of Kubernetes itself.
clusterDomain: cluster.local
# Listen on IPv6 as well as on IPv4.
ipv6: false

# Sections and keys of dwd.toml, like {s3: {default_profile: rs-4-2}}. A change restarts the pods one by one.
config: {}

# The volume for identity, logs and metadata. It holds the objects too, unless there are devices.
# Kubernetes lets neither this nor `devices` change later.
storage:
  size: 100Gi
  # Empty: the default class.
  className: ""
# One more volume for each, like [{name: disk1, size: 4Ti, className: local}].
devices: []

# Certificates for S3 and REST. Among themselves, nodes always use the cluster's authority.
tls:
  # own           the chart makes an authority and a certificate, and `helm upgrade` renews that in its last third
  # cert-manager  issuerRef signs and renews
  # secret        secretName holds tls.crt and tls.key
  # none          plain HTTP, for a mesh that does TLS
  source: own
  issuerRef: {}
  secretName: ""
  # More names for the certificate, beside those of the Service.
  dnsNames: []

service:
  type: ClusterIP
  port: 7480
  annotations: {}

upgrades:
  # `dwctl upgrade` changes the release, with canary and rollback, and helm leaves the image's tag alone.
  # False: helm changes it, and the pods get no right to their StatefulSet.
  managed: true
  # Holds that right down to the tag and the update strategy. This takes a ValidatingAdmissionPolicy.
  admissionPolicy: true

stop:
  # A pod that is told to stop hands over what it leads, and serves this long while Services learn of it.
  noticeSeconds: 5
  # Then requests in progress have this long to finish.
  drainSeconds: 30

networkPolicy:
  enabled: true
  # Each is a list of peers, as a NetworkPolicy has them. An empty list lets nobody in.
  # Who may call S3. The default is every pod of this namespace.
  clients:
    - podSelector: {}
  # Who may call gRPC, beside the nodes: dwctl in other pods.
  operators: []
  # Who may call REST, the console and /metrics. Name Prometheus here.
  monitors: []

# For the Prometheus Operator. `labels` are those by which your Prometheus selects.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

# required: no two nodes share a machine. preferred: they may, which is only for trying dwd.
antiAffinity: required
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 4Gi}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# For backups in a directory, or the keys of a repository. While upgrades.managed is true, no mount may have a subPath.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
