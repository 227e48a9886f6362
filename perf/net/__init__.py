"""Benchmarks of calls between nodes."""
