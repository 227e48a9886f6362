"""Marks an Arrow IPC stream as failed. Source: Arrow's "Encapsulated message format"."""

BROKEN_END = b"\xff\xff\xff\xff\x08\x00\x00\x00\x00"
"""A deliberately truncated message that ends a failed stream.

Without it, readers would treat a stream that ends between two messages as complete.
"""
