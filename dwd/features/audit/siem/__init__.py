"""Sends the audit log to SIEM systems. The log itself is the outbox. Delivery starts in `exporter`."""
