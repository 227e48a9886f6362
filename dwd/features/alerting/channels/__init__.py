"""Stores notification channels, and sends alerts and reports through them in each vendor's format."""
