"""What a failover asks of other nodes, over gRPC."""
