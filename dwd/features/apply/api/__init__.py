"""The ClusterFile gRPC service, which exports, plans and applies cluster configuration files."""
