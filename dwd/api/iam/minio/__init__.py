"""Translates the calls of MinIO's admin API into the actions of the IAM API."""
