"""Carries Raft proposals and metadata queries between nodes, over one gRPC stream per peer."""
