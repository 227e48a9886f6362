"""Benchmarks by subject, and demos. README.md in this folder describes the layout."""
