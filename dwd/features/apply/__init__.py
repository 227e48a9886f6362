"""Exports the configuration of a cluster, and makes a cluster match a file."""
