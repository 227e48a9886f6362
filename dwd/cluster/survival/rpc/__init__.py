"""Converts between the survival model and gRPC messages."""
