"""Fetches the state of other nodes for the jobs that act on nodes and devices."""
