"""Exports a cluster's configuration to a file, and changes a cluster's configuration to match such a file."""
