"""Bulk deletion of a bucket's contents, or of a prefix. The job runner enters at `job`."""
