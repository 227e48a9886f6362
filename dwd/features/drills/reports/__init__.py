"""Renders drill reports as JSON, HTML and PDF files."""
