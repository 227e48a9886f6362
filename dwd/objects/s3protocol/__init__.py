"""Pure functions that the S3 server and client share: signatures, checksums, dates and XML.

There is no single entry point: callers import the module that they need.
"""
