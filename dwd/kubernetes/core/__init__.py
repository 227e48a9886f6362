"""Reads the documents of Kubernetes, and decides what to change in them."""
