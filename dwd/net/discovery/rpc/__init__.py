"""The gRPC method by which nodes exchange their addresses."""
