"""The S3 protocol without I/O: request parsing, signatures, checksums, preconditions and XML documents."""
