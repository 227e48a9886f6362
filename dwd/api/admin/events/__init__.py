"""Filters and reads cluster events for operators."""
