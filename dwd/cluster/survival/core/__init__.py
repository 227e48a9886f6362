"""Computes the cluster's fault tolerance from a snapshot of its state. This package does no I/O."""
