"""Benchmarks of the metadata shards."""
