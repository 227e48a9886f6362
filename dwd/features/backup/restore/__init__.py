"""Restores data from a repository into a cluster, and verifies it."""
