"""Measures, reserves and reclaims space on the metadata disk."""
