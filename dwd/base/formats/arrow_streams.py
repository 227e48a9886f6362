"""What ends an Arrow IPC stream whose query has failed. Source: Arrow's "Encapsulated message format"."""

BROKEN_END = b"\xff\xff\xff\xff\x08\x00\x00\x00\x00"
"""Readers take a stream that stops between two messages for complete. This begins a message, and stops inside it."""
