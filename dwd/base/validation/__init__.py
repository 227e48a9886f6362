"""Validates untrusted input. Each rule is declared once, enforced on every API, and explained in error messages.

Use `fields` for strings and numbers, and `json_read` for JSON documents.
"""
