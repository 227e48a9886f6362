"""Bulk deletion of a bucket's contents, or of a prefix. The `job` module is the entry point."""
