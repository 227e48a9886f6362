"""Typesets text of any script in a PDF."""
