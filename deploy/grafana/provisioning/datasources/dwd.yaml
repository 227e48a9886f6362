# Copy this into Grafana's provisioning/datasources, and set DWD_PROMETHEUS to the URL of your Prometheus.
apiVersion: 1
datasources:
  - name: dwd
    uid: dwd-prometheus
    type: prometheus
    access: proxy
    url: $DWD_PROMETHEUS
    jsonData:
      timeInterval: 15s # the scrape interval
