"""The S3 operations, one module per resource and HTTP method. `table` maps each operation to its handler."""
