"""Parses a restore's arguments, selects the versions to restore, and compares versions."""
