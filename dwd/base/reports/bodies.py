"""Renders the signed part of a report file. `dwd.base.formats.signed_reports` adds the signature."""

import json

from dwd.base.json_form import to_json
from dwd.base.reports.html_form import as_html
from dwd.base.reports.sheet import Sheet


def render_report_body(report: object, sheet: Sheet, form: str, signer: str) -> bytes:
    """Renders a report in the format `form`. Call this off the event loop.

    "json" is rendered from the dataclass `report`. "html" and "pdf" are rendered from `sheet`.
    """
    if form == "json":
        return json_body(report, signer)
    if form == "html":
        return as_html(sheet)
    from dwd.base.reports.pdf_form import as_pdf  # noqa: PLC0415 - an idle daemon does not load reportlab

    return as_pdf(sheet)


def json_body(report: object, signer: str) -> bytes:
    """Renders the dataclass as a JSON object that is left open, so that the signature can be appended."""
    document = {**json.loads(to_json(report)), "signer": signer}
    return json.dumps(document, indent=2).removesuffix("\n}").encode() + b","
