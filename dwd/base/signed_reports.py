"""Where the signature of a report stands: in the file's last line, which its readers pass over.

    JSON    "signature": "HEX"}
    HTML  <!-- signature HEX -->
    PDF   % signature HEX %%EOF

The signed message is "dwd report 1 ", the format's name, a newline, and all bytes before the newline of that line.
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
            return bytes.fromhex(found[1].decode()), _message(form, body)
    raise Corrupt("report.unsigned", "the file does not end with a signature", hint="fetch it anew from the cluster")


def _whole(body: bytes, form: str, signature: bytes) -> bytes:
    before, after = FORMS[form]
    return body + before + signature.hex().encode() + after


def _message(form: str, body: bytes) -> bytes:
    return f"dwd report 1 {form}\n".encode() + body
