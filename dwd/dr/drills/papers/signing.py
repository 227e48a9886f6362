"""Makes a signed file of a report."""

from __future__ import annotations

import json

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import InvalidArgument
from dwd.base.json_form import to_json
from dwd.base.signed_reports import with_signature
from dwd.dr.drills.core.report import Report
from dwd.dr.drills.papers.sheet import sheet_of
from dwd.papers.html_form import as_html


def signed(report: Report, form: str, key: Ed25519PrivateKey) -> bytes:
    """Returns the file. It takes a while, so call it off the event loop. Raises InvalidArgument."""
    signer = key.public_key().public_bytes_raw().hex()
    if form == "json":
        document = {**json.loads(to_json(report)), "signer": signer}
        body = json.dumps(document, indent=2).removesuffix("\n}").encode() + b","
    elif form == "html":
        body = as_html(sheet_of(report, signer))
    elif form == "pdf":
        from dwd.papers.pdf_form import as_pdf  # noqa: PLC0415 - an idle daemon does not load reportlab

        body = as_pdf(sheet_of(report, signer))
    else:
        raise InvalidArgument("drill.format", f"there is no format {form[:16]!r}", hint="say json, html or pdf")
    return with_signature(body, form, key.sign)
