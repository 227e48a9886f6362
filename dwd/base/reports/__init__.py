"""Renders reports as Markdown, HTML and PDF. A caller builds a `sheet.Sheet` and passes it to `bodies.body_of`."""
