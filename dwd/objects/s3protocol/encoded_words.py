"""Header values that are not ASCII, as encoded words: `=?utf-8?b?TWluacO2?=`.

Invariants: what comes out is ASCII; each word is at most 75 characters and holds whole characters only; whoever
decodes the words and drops the space between them has the text again.
Source: RFC 2047 section 2; AWS "User-defined object metadata" (values are encoded "before returning").
"""

from __future__ import annotations

import binascii
import re
from email.base64mime import header_encode
from email.quoprimime import header_decode

_WORD_BYTES = 45
"""60 characters of base64 and 12 of frame around them: RFC 2047 allows 75."""
_WORD = re.compile(r"=\?(utf-8|us-ascii)\?([bq])\?([!->@-~]*)\?=", re.IGNORECASE)


def header_text(text: str) -> str:
    """`text` as it may stand in a header; ASCII stays as it is."""
    if text.isascii():
        return text
    data = text.encode()
    words = []
    at = 0
    while at < len(data):
        end = min(at + _WORD_BYTES, len(data))
        while end < len(data) and data[end] & 0xC0 == 0x80:
            end -= 1
        words.append(header_encode(data[at:end], "utf-8"))
        at = end
    return " ".join(words)


def plain_text(value: str) -> str:
    """The inverse of `header_text`. A value that is not made of encoded words alone stays as it is."""
    if not value.startswith("=?"):
        return value
    parts = []
    for word in value.split():
        found = _WORD.fullmatch(word)
        if found is None:
            return value
        parts.append(found)
    try:
        return b"".join(_bytes_of(part[2], part[3]) for part in parts).decode()
    except (binascii.Error, ValueError):
        return value


def _bytes_of(encoding: str, text: str) -> bytes:
    """Raises binascii.Error, ValueError."""
    if encoding in "bB":
        return binascii.a2b_base64(text, strict_mode=True)
    return header_decode(text).encode("latin-1")
