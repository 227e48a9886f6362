"""Adds, verifies, prunes and exports repositories."""
