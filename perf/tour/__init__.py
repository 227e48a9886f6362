"""Runs a cluster through its operations, and writes what it printed to docs/tour.md."""
