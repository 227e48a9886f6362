"""dwctl audit: reading, exporting, verifying and keeping the audit trail."""
