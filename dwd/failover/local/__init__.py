"""Failover inside a region: of the leader of a group, of a node, of a zone."""
