"""Sends the audit trail to the systems that watch for security events (SIEM). The trail itself is the outbox."""
