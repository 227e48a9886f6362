"""Runs admin API calls through the middleware, whether they come from gRPC, REST, the console or a runbook."""
