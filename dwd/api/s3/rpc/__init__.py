"""The parts of the S3 API that use gRPC."""
