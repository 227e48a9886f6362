"""Defines the record kind that holds restored records until they are activated."""

PAUSED = "restore.paused"
"""The record kind of a restored record that is not active yet. The record's original path follows this prefix."""
