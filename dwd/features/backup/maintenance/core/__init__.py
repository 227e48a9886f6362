"""Decides which backups are retained, without I/O."""
