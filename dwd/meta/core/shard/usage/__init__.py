"""Counts the objects, versions, uploads and trash of buckets and folders."""
