"""Decides which requests are audited, and builds their audit events."""
