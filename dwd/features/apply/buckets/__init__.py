"""Exports and applies the bucket entries of a cluster configuration file."""
