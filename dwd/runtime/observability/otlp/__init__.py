"""Sends traces and metrics to an OpenTelemetry collector. Only a node that has one imports this and the SDK."""
