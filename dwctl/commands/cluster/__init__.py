"""Commands for operating one region: status, settings, shards, failover and recovery."""
