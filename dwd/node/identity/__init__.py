"""Keeps, renews, rotates and recovers a node's certificates and keys."""
