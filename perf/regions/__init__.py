"""Benchmarks of replication between regions."""
