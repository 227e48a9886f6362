"""Shards as operators see them: their load, and when and how they are split, merged and moved."""
