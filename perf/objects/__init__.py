"""Benchmarks of buckets and objects."""
