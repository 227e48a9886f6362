"""Buckets as entries of a cluster file."""
