"""Implements the gRPC calls between nodes during an upgrade."""
