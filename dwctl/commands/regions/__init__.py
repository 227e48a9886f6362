"""Commands for regions, replication, conflicts and failover."""
