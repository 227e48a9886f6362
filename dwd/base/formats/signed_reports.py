"""Where the signature of a report stands: in a line at the file's end, which its readers pass over.

    JSON    "signature": "HEX"}
    HTML  <!-- signature HEX -->
    PDF   % signature HEX

The signed message is "dwd report 1 ", the format's name, a newline, and all bytes before the newline of that line.

A PDF must end with "startxref", an offset and "%%EOF" (ISO 32000-1, 7.5.5), so its signature stands before these three
lines. Its message is "dwd report 2 pdf", a newline, and the whole file without the signature's line. Releases 1.0 and
1.1 ended a PDF with "% signature HEX %%EOF" and signed it like the other formats. Such files still verify.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable

from dwd.base.errors import Corrupt

FORMS = {
    "json": (b'\n  "signature": "', b'"}\n'),
    "html": (b"\n<!-- signature ", b" -->\n"),
    "pdf": (b"\n% signature ", b" %%EOF\n"),
}
_PDF_END = b"\nstartxref\n"
_PDF_SIGNATURE = re.compile(rb"([0-9a-f]{128})(\nstartxref\n[0-9]+\n%%EOF\n)")


def with_signature(body: bytes, form: str, sign: Callable[[bytes], bytes]) -> bytes:
    """Returns the whole file."""
    return _whole(body, form, sign(_message(form, body)))


async def with_awaited_signature(body: bytes, form: str, sign: Callable[[bytes], Awaitable[bytes]]) -> bytes:
    """Returns the whole file, for a signer that has to fetch its key."""
    return _whole(body, form, await sign(_message(form, body)))


def signature_of(content: bytes) -> tuple[bytes, bytes]:
    """Returns a file's signature, and the message that it must be of. Raises Corrupt."""
    for form, (before, after) in FORMS.items():
        body, _, rest = content.rpartition(before)
        if found := re.fullmatch(b"([0-9a-f]{128})" + re.escape(after), rest):
            return bytes.fromhex(found[1].decode()), _message(form, body, version=1)
        if form == "pdf" and (found := _PDF_SIGNATURE.fullmatch(rest)):
            return bytes.fromhex(found[1].decode()), _message(form, body + found[2])
    raise Corrupt(
        "report.unsigned", "the file does not end with a signature", hint="download the report from the cluster again"
    )


def _whole(body: bytes, form: str, signature: bytes) -> bytes:
    before, after = FORMS[form]
    if form == "pdf":
        end = body.rindex(_PDF_END)
        body, after = body[:end], body[end:]
    return body + before + signature.hex().encode() + after


def _message(form: str, body: bytes, version: int | None = None) -> bytes:
    version = version or (2 if form == "pdf" else 1)
    return f"dwd report {version} {form}\n".encode() + body
