"""The transport between regions: gRPC with mutual TLS, on a separate listener."""
