"""The gRPC calls that the nodes of one region make to each other for replication."""
