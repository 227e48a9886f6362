"""Stores operators' changes to cluster settings, with their history."""
