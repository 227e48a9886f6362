"""Fits the JSON of a large configuration into one message of the admin API."""

from __future__ import annotations

import zlib
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.base.units import MIB, format_bytes

CONTENT_BYTES_MAX = 32 * MIB
PAYLOAD_BYTES_MAX = MESSAGE_BYTES_MAX - MIB
"""The rest of a message is for notes."""
DELIMITERS_MAX = 3_000_000
"""Bounds the memory of the parsed JSON, in which a short value takes many times its length."""


def pack_content(text: str) -> dict[str, Any]:
    """Returns the field of a request or an export that holds the text. Raises InvalidArgument."""
    content = _check_size(text.encode())
    if len(content) <= PAYLOAD_BYTES_MAX:
        return {"content": text}
    if len(compressed := zlib.compress(content)) > PAYLOAD_BYTES_MAX:
        raise build_size_error(f"{format_bytes(PAYLOAD_BYTES_MAX)} when compressed")
    return {"compressed_content": compressed}


def unpack_content(text: str, compressed: bytes) -> bytes:
    """Takes both fields of a message, and returns its JSON. Raises InvalidArgument."""
    if not compressed:
        return text.encode()
    inflater = zlib.decompressobj()
    try:
        content = _check_size(inflater.decompress(compressed, CONTENT_BYTES_MAX + 1))
    except zlib.error:
        content = b""
    if text or not inflater.eof or inflater.unused_data:
        hint = "send one complete zlib stream, and leave content empty"
        raise InvalidArgument("config.invalid", "compressed_content is invalid", hint=hint)
    return content


def build_size_error(limit: str) -> InvalidArgument:
    hint = "export fewer sections at once, or apply the files in parts without --prune"
    return InvalidArgument("config.too_large", f"the configuration exceeds {limit}", hint=hint)


def _check_size(content: bytes) -> bytes:
    if len(content) > CONTENT_BYTES_MAX:
        raise build_size_error(format_bytes(CONTENT_BYTES_MAX))
    if sum(map(content.count, b",[{")) > DELIMITERS_MAX:
        raise build_size_error(f"{DELIMITERS_MAX:,} values")
    return content
