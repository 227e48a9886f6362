# Turns on what the chart's defaults leave off.
image: {repository: "registry.example.org:5000/storage/dwd", pullSecrets: [registry]}
replicas: 6
clusterName: main
region: eu
ipv6: true
config:
  s3: {default_profile: rs-4-2, requests_max: 1000, burst: 1000000, signature_v2: true, domain: s3.example.org}
  blocks: {reserve_percent: 7.5, volume_bytes: 2147483648}
  cluster: {seeds: ["seed.example.org:7400"]}
storage: {size: 20Gi, className: fast}
devices:
  - {name: disk1, size: 4Ti, className: large}
  - {name: disk2, size: 4Ti}
tls:
  source: cert-manager
  issuerRef: {name: company, kind: ClusterIssuer}
  dnsNames: [s3.example.org, "*.s3.example.org"]
service: {type: LoadBalancer, port: 443, annotations: {example.org/internal: "true"}}
postgres: {enabled: true}
regions: {enabled: true, serviceType: LoadBalancer, annotations: {example.org/internal: "true"}}
runAsUser: 1000680000
networkPolicy:
  postgres: [{podSelector: {matchLabels: {app: grafana}}}]
  regions: [{ipBlock: {cidr: 10.1.0.0/16}}]
  clients: []
  operators: [{podSelector: {matchLabels: {app: toolbox}}}]
  monitors: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
nodeSelector: {storage: "true"}
tolerations: [{key: storage, operator: Exists}]
priorityClassName: storage
podLabels: {team: storage}
podAnnotations: {example.org/owner: storage}
extraEnv: [{name: AWS_PROFILE, value: backups}]
extraVolumes: [{name: backups, persistentVolumeClaim: {claimName: backups}}]
extraVolumeMounts: [{name: backups, mountPath: /mnt/backups}]
apply: {file: "buckets: {photos: {}}", kubectlImage: "registry.example.org/kubectl:1.34"}
