"""Renders reports as Markdown, HTML and PDF.

A caller describes a report's content as a `sheet.Sheet`, and passes it to `bodies.render_report_body`.
"""
