"""The state machines: commands, rows and queries, and their effects on a database. This package does no I/O."""
