"""Parses Kubernetes objects, and computes patches for them."""
