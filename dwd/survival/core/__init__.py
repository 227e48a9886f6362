"""Judges a picture of the cluster, without I/O."""
