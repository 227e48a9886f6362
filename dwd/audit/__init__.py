"""The audit trail: a chain of records in a Raft group of its own. See docs/design/audit.md."""
