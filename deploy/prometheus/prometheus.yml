# Sample Prometheus configuration for dwd. The dashboards and the rules need three labels on every target:
#   cluster      the cluster's name; each region of a federation is a cluster with its own name
#   dwd_region   the region that the cluster is in (on a metric, `region` is a remote region)
#   node         the node's name
# A target is the node's admin address. If it uses TLS, add `scheme: https` and a `tls_config`.
# A node serves its per-bucket metrics to other machines only with `[rest] public_bucket_metrics`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules.yaml

scrape_configs:
  - job_name: dwd
    static_configs:
      - targets: ["10.0.0.1:7490"]
        labels: {cluster: main, dwd_region: eu, node: n1}
      - targets: ["10.0.0.2:7490"]
        labels: {cluster: main, dwd_region: eu, node: n2}
      - targets: ["10.0.0.3:7490"]
        labels: {cluster: main, dwd_region: eu, node: n3}
