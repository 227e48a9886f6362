"""The Audit service, which queries and manages the audit log."""
