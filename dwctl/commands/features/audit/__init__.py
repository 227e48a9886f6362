"""dwctl audit and dwctl security siem: read, export, verify, retain and forward the audit log."""
