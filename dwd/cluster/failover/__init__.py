"""The jobs for failover inside a region: `leader` for Raft leaders, and `domain` for nodes and zones."""
