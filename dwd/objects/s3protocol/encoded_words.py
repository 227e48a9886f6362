"""Converts non-ASCII header values to and from encoded words, such as `=?utf-8?b?TWluacO2?=`.

Invariants: the output is ASCII. Each word has at most 75 characters and never splits a character. Decoding and
concatenating the words restores the text.

Source: RFC 2047 section 2; AWS "User-defined object metadata" (values are encoded "before returning").
"""

import binascii
import re
from email.base64mime import header_encode
from email.quoprimime import header_decode

_WORD_BYTES = 45
"""The bytes of text per encoded word.

They take 60 base64 characters, plus 12 characters of delimiters. RFC 2047 allows 75 characters per word.
"""
_WORD = re.compile(r"=\?(utf-8|us-ascii)\?([bq])\?([!->@-~]*)\?=", re.IGNORECASE)


def encode_header_text(text: str) -> str:
    """Encodes text for use in a header. ASCII text is unchanged."""
    if text.isascii():
        return text
    data = text.encode()
    words = []
    start = 0
    while start < len(data):
        end = min(start + _WORD_BYTES, len(data))
        while end < len(data) and data[end] & 0xC0 == 0x80:
            end -= 1
        words.append(header_encode(data[start:end], "utf-8"))
        start = end
    return " ".join(words)


def decode_header_text(value: str) -> str:
    """Decodes a header value that consists only of encoded words. Returns any other value unchanged."""
    if not value.startswith("=?"):
        return value
    parts = []
    for word in value.split():
        match = _WORD.fullmatch(word)
        if match is None:
            return value
        parts.append(match)
    try:
        return b"".join(_decode_word(part[2], part[3]) for part in parts).decode()
    except binascii.Error, ValueError:
        return value


def _decode_word(encoding: str, text: str) -> bytes:
    """Decodes one word's payload. Raises binascii.Error or ValueError."""
    if encoding in "bB":
        return binascii.a2b_base64(text, strict_mode=True)
    return header_decode(text).encode("latin-1")
