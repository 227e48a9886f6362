"""Benchmarks of consensus."""
