"""Benchmarks of operating one region."""
