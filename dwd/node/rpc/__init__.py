"""Serves the calls that other nodes make to the daemon itself."""
