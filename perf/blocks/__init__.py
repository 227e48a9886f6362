"""Benchmarks of the erasure-coded block store."""
