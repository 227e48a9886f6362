"""Handles the behavior that MinIO's clients expect beyond AWS's S3 API."""
