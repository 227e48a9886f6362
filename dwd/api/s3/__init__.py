"""The S3 API over HTTP.

`server` receives a request, `core` parses it without I/O, and a handler in `operations` executes it.
"""
