"""Benchmarks of the S3 API and the console."""
