"""Benchmarks of the daemon's start, processes and event loop."""
