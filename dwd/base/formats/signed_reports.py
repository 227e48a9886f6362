"""Embeds a report's signature in a line at the end of the file, which viewers ignore.

    JSON    "signature": "HEX"}
    HTML  <!-- signature HEX -->
    PDF   % signature HEX

For JSON and HTML, the signed message starts with "dwd report 1 ", the format's name and a newline. The file's bytes
follow, up to but excluding the newline that precedes the signature line.

A PDF must end with "startxref", an offset and "%%EOF" (ISO 32000-1, 7.5.5), so its signature stands before these three
lines. Its message is "dwd report 2 pdf", a newline, and the whole file without the signature line. Releases 1.0 and 1.1
ended a PDF with "% signature HEX %%EOF" and signed it like the other formats. Such files still verify.
"""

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


def sign_report_body(body: bytes, form: str, sign: Callable[[bytes], bytes]) -> bytes:
    """Signs `body` and returns the file with the signature embedded."""
    return _embed_signature(body, form, sign(_build_message(form, body)))


async def sign_report_body_async(body: bytes, form: str, sign: Callable[[bytes], Awaitable[bytes]]) -> bytes:
    """Like `sign_report_body`, but for an asynchronous signer that has to fetch its key."""
    return _embed_signature(body, form, await sign(_build_message(form, body)))


def extract_signature(content: bytes) -> tuple[bytes, bytes]:
    """Extracts a file's signature and the signed message. Raises Corrupt."""
    for form, (before, after) in FORMS.items():
        body, _, rest = content.rpartition(before)
        if match := re.fullmatch(b"([0-9a-f]{128})" + re.escape(after), rest):
            return bytes.fromhex(match[1].decode()), _build_message(form, body, version=1)
        if form == "pdf" and (match := _PDF_SIGNATURE.fullmatch(rest)):
            return bytes.fromhex(match[1].decode()), _build_message(form, body + match[2])
    raise Corrupt(
        "report.unsigned", "the file does not end with a signature", hint="download the report from the cluster again"
    )


def _embed_signature(body: bytes, form: str, signature: bytes) -> bytes:
    before, after = FORMS[form]
    if form == "pdf":
        end = body.rindex(_PDF_END)
        body, after = body[:end], body[end:]
    return body + before + signature.hex().encode() + after


def _build_message(form: str, body: bytes, version: int | None = None) -> bytes:
    version = version or (2 if form == "pdf" else 1)
    return f"dwd report {version} {form}\n".encode() + body
