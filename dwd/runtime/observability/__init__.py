"""A node's metrics, traces, logs and health checks.

Code records through `metrics` and `tracing`. A Prometheus scrape enters at `exposition.render`.
"""
