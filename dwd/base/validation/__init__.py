"""Rules for untrusted input. Each is declared once, enforced on every API, and explained to a caller who breaks it.

Texts and numbers enter at `fields`, and JSON documents at `json_read`.
"""
