"""Moves users, policies, buckets and objects from MinIO into a cluster."""
