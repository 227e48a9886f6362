"""Defines the metadata state machines: their commands, queries and effects on a SQLite database, without I/O."""
