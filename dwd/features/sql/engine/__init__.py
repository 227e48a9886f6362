"""Runs queries from the daemon's side: manages worker processes, enforces their limits and serves their reads."""
