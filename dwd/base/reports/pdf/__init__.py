"""Typesets text in any writing system for PDF reports."""
