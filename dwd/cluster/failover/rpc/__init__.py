"""The gRPC calls that a failover makes to other nodes."""
