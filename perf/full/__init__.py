"""Benchmarks of a store that is full, or lies on hard disks. `make full` runs them."""
