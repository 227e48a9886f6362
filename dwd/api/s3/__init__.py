"""The S3 API over HTTP.

A request enters in `server`. `core` parses it without I/O, and a handler in `operations` executes it.
"""
