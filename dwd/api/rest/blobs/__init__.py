"""The object API for applications without an S3 client. Each operation has a module that declares and handles it."""
