"""Configures, reads and empties the trash across all shards (ADR 202)."""
