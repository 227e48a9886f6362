"""PostgreSQL's messages, types and session, without any I/O."""
