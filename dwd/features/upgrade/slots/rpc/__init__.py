"""Implements the client and server of the supervisor's gRPC service."""
