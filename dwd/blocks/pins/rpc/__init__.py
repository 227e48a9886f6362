"""Queries about pins between nodes."""
