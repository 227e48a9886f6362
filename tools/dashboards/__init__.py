"""The dashboards for Grafana, as code. `python -m tools.dashboards` writes them to deploy/grafana."""
