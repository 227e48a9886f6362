"""Failover inside a region. Jobs enter at `leader` for a Raft leader, and at `domain` for a node or a zone."""
