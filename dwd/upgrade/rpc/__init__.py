"""What upgrades ask other nodes over gRPC."""
