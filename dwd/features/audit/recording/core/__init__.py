"""The backlog, queries and space limits of the audit log, without I/O."""
