"""Serves the gRPC admin API as JSON over HTTP. Routes and schemas are derived from the protobuf descriptors."""
