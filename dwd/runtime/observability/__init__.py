"""Provides a node's metrics, traces, logs and health checks.

Other code records data with the modules `metrics` and `tracing`. `exposition.render` answers a Prometheus scrape.
"""
