"""The Compliance service."""
