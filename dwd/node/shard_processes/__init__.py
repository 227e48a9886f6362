"""Applies the shards' Raft log entries in separate processes, to take that load off the daemon."""
