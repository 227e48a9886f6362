"""Implements the storage backends of a repository: a directory, or a bucket on any S3 server."""
