"""The gRPC services for backup policies, repositories and restores."""
