"""The admin API as JSON. Routes, requests and responses are derived from the gRPC descriptors."""
