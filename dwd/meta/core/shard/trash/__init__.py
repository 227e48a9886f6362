"""Keeps the deleted and overwritten versions of a shard, so that they can be restored (ADR 202)."""
