"""Benchmarks of SQL, backup, audit, monitoring and upgrades."""
