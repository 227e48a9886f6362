"""Decides about shards from what was measured. It does no I/O."""
