"""Builds the JSON messages of bucket notifications, without I/O."""
