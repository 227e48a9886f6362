"""Sends the audit log to SIEM systems. `exporter` reads directly from the log, without a separate queue."""
