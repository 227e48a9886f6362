"""The S3 operations, grouped by resource. `table` maps each operation to its handler."""
