"""Carries the activity reports of intrusion detection between nodes."""
