"""Asks OSV, NVD and the package index."""
