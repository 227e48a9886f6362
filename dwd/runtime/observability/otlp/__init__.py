"""Sends traces and metrics to an OpenTelemetry collector.

A node imports this package and the SDK only if a collector is configured.
"""
