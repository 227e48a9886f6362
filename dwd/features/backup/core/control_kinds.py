"""Defines the record kind under which restored records stay paused."""

PAUSED = "restore.paused"
"""A paused record is kept under this kind, followed by its own path."""
