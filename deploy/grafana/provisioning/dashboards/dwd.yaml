# Copy this into Grafana's provisioning/dashboards, and set DWD_DASHBOARDS to the folder that holds the *.json files.
apiVersion: 1
providers:
  - name: dwd
    folder: dwd
    type: file
    options:
      path: $DWD_DASHBOARDS
