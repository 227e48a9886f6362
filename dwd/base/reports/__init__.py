"""Renders reports as Markdown, HTML and PDF. A caller passes a `sheet.Sheet` to `bodies.render_report_body`."""
