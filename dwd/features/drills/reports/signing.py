"""Makes a signed file of a report."""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import InvalidArgument
from dwd.base.formats.signed_reports import FORMS, with_signature
from dwd.base.reports.bodies import body_of
from dwd.features.drills.core.report import Report
from dwd.features.drills.reports.sheet import sheet_of


def signed(report: Report, form: str, key: Ed25519PrivateKey) -> bytes:
    """Returns the file. It takes a while, so call it off the event loop. Raises InvalidArgument."""
    if form not in FORMS:
        raise InvalidArgument("drill.format", f"there is no format {form[:16]!r}", hint="say json, html or pdf")
    signer = key.public_key().public_bytes_raw().hex()
    return with_signature(body_of(report, sheet_of(report, signer), form, signer), form, key.sign)
