"""Applies S3 lifecycle rules: expires objects, changes storage classes, and aborts incomplete uploads.

The entry point is the `worker` module.
"""
