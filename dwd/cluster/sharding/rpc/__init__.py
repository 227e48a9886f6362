"""Carries shard reports between nodes."""
