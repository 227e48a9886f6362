"""Decides from load measurements when to split, merge or move shards. It does no I/O."""
