"""Undoes the encodings with which injection payloads evade filters: URL, HTML, escapes, homoglyphs, hex and base64."""

from __future__ import annotations

import base64
import html
import re
import unicodedata
from collections.abc import Iterator
from urllib.parse import unquote_to_bytes

LAYERS_MAX = 3

_ESCAPE = re.compile(r"(?:%u|\\u)([0-9a-fA-F]{4})|\\x([0-9a-fA-F]{2})")
_PERCENT = re.compile(r"%[0-9a-fA-F]{2}")
_ENTITY = re.compile(r"&(?:#[0-9]{1,7}|#[xX][0-9a-fA-F]{1,6}|[a-zA-Z]{2,8});")
_OVERLONG = re.compile(rb"([\xc0\xc1])([\x80-\xbf])")
_HEX = re.compile(r"(?:0[xX]|\\x)?((?>[0-9a-fA-F]{2}){4,}+)")
_BASE64 = re.compile(r"[A-Za-z0-9+/_-]{6,}+={0,2}")
_LOOK_ALIKE = str.maketrans("\u02b9\u02bc\u2018\u2019\u2032\u201c\u201d", "'''''\"\"")


def iter_decodings(text: str) -> Iterator[str]:
    """Removes one layer of encoding at a time and yields each result, until the text stops changing."""
    for _ in range(LAYERS_MAX):
        plain = _decode_hex_or_base64(text) or _decode_escapes(text)
        if plain == text:
            return
        yield plain
        text = plain


def _decode_hex_or_base64(text: str) -> str:
    """Decodes text that is entirely hex or base64. Returns an empty string for any other text."""
    try:
        if digits := _HEX.fullmatch(text):
            return bytes.fromhex(digits[1]).decode()
        if _BASE64.fullmatch(text):
            return base64.b64decode(text + "==", altchars=b"-_" if "-" in text or "_" in text else None).decode()
    except ValueError:
        return ""
    return ""


def _decode_escapes(text: str) -> str:
    text = _ESCAPE.sub(lambda match: chr(int(match[1] or match[2], 16)), text)
    text = _ENTITY.sub(lambda match: html.unescape(match[0]), text)
    if " " not in text:
        text = text.replace("+", " ")
    if _PERCENT.search(text):
        raw = unquote_to_bytes(text.encode(errors="replace"))
        raw = _OVERLONG.sub(lambda match: bytes([(match[1][0] & 1) << 6 | match[2][0] & 0x3F]), raw)
        text = raw.decode(errors="replace")
    if text.isascii():
        return text
    # One character at a time, because normalizing a run of combining marks takes quadratic time.
    narrow = {ord(character): unicodedata.normalize("NFKC", character)[:1] for character in set(text)}
    return text.translate(narrow).translate(_LOOK_ALIKE)
