# See docs/containers.md#run-on-kubernetes to install this chart. values.schema.json rejects unknown keys.

image:
  # Repository of the image built from deploy/docker/Dockerfile. Each tag is a release, like 1.1.0.
  repository: dwd
  # Empty: the chart's appVersion. While upgrades.managed is true, this applies only to a new cluster, and must be
  # a release number.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of image pull Secrets.
  pullSecrets: []

# One pod is one node. Six nodes allow the profile rs-4-2. Remove a node with dwctl before you lower this.
replicas: 3

# Cluster name. Empty: the name of the StatefulSet.
clusterName: ""
# Each region of a federation is a separate cluster, with its own release of this chart.
region: local
# Label that contains a machine's zone. Data is spread over zones first. Reading the label requires a ClusterRole.
# Empty: all nodes are in one zone.
zoneLabel: topology.kubernetes.io/zone
# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
# Listen on IPv6 as well as on IPv4. The Services get both families where Kubernetes has them.
ipv6: false

# Sections and keys of dwd.toml, like {s3: {default_profile: rs-4-2}}. A change restarts the pods one by one.
config: {}

# Runs `dwctl apply` in the first pod after each install and upgrade, without --prune.
apply:
  # The file's content: --set-file apply.file=cluster.yaml. Its secrets come from extraEnv or extraVolumeMounts.
  file: ""
  # Required with a file: an image with a kubectl that suits your Kubernetes version.
  kubectlImage: ""

# Volume for identity, logs and metadata. It also stores the objects, unless `devices` is set.
# Kubernetes does not allow changing this or `devices` later.
storage:
  size: 100Gi
  # Empty: the default class.
  className: ""
# One additional volume per entry, like [{name: disk1, size: 4Ti, className: local}].
devices: []

# Certificates for S3 and REST. Traffic between nodes always uses the cluster's own CA.
tls:
  # own           the chart creates a CA and a certificate; `helm upgrade` renews it in the last third of its lifetime
  # cert-manager  the issuer in issuerRef signs and renews the certificate
  # secret        the Secret in secretName contains tls.crt and tls.key
  # none          plain HTTP, for a service mesh that handles TLS
  source: own
  issuerRef: {}
  secretName: ""
  # Extra names for the certificate, in addition to those of the Service.
  dnsNames: []

service:
  type: ClusterIP
  port: 7480
  annotations: {}

# Accept PostgreSQL clients on port 7432 of the Service, with the certificate of S3. Also set networkPolicy.postgres.
postgres:
  enabled: false

# Accept other regions on port 7410. Each of the first three pods gets a Service. Also set networkPolicy.regions.
regions:
  enabled: false
  serviceType: ClusterIP
  annotations: {}

upgrades:
  # `dwctl upgrade` changes the release, with canary and rollback, and Helm does not change the image tag.
  # False: Helm changes the tag, and the pods get no permission to change their StatefulSet.
  managed: true
  # Limits that permission to the tag and the update strategy. This requires a ValidatingAdmissionPolicy.
  admissionPolicy: true

stop:
  # A stopping pod transfers its leaderships, and keeps serving for this long while the Services are updated.
  noticeSeconds: 5
  # Then requests in progress have this long to finish.
  drainSeconds: 30

networkPolicy:
  enabled: true
  # Each is a list of NetworkPolicy peers. An empty list allows no access.
  # Access to S3. The default is every pod of this namespace.
  clients:
    - podSelector: {}
  # Access to gRPC, in addition to the nodes, such as dwctl in other pods.
  operators: []
  # Access to REST, the console and /metrics. Add Prometheus here.
  monitors: []
  # Access to the PostgreSQL port.
  postgres: []
  # Access to the port for other regions, like [{ipBlock: {cidr: 10.1.0.0/16}}].
  regions: []

# For the Prometheus Operator. Set `labels` to match the selectors of your Prometheus.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}
prometheusRule:
  enabled: false
  labels: {}

# User and group ID of the pods and their volumes. Choose it before you install. auto: OpenShift assigns them.
runAsUser: 7400
# required: no two nodes share a machine. preferred: nodes may share a machine (for testing only).
antiAffinity: required
# The limits decide how many processes and SQL queries a node runs (docs/s3.md#use-more-cores).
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
