"""Migrates a node's local files: device indexes, the metrics archive and the settings file."""
