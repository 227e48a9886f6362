"""Decides whether the rest can carry what a failover gives it, and who takes what. No I/O."""
