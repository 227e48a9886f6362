"""Reads, validates, changes and rolls back cluster settings."""
