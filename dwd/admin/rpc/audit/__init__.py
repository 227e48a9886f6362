"""The calls about the audit trail."""
