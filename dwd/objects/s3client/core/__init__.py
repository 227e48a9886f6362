"""Builds S3 requests and interprets the responses, without I/O."""
