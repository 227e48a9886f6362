"""The job that disposes of data, and the certificates that it issues."""
