"""Lays reports out as Markdown, HTML and PDF."""
