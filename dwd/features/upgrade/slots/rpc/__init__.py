"""Implements the gRPC client and server of the supervisor, the process that runs a node's daemon."""
