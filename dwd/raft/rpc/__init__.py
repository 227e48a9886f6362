"""Raft over gRPC: message encoding, streams between nodes, and the service that creates and drops replicas."""
