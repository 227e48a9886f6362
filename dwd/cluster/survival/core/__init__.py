"""Evaluates a snapshot of the cluster. This package does no I/O."""
