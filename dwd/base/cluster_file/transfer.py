"""Fits the JSON of a large configuration into one message of the admin API."""

import zlib
from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.base.parse_limits import count_values
from dwd.base.units import MIB, format_bytes

CONTENT_BYTES_MAX = 32 * MIB
PAYLOAD_BYTES_MAX = MESSAGE_BYTES_MAX - MIB
"""The maximum size of the configuration in a message. The rest is left for other fields, such as `notes`."""
VALUES_MAX = 3_000_000
"""The most values in a configuration: 30 for each bucket of a full cluster."""
ENTRY_VALUES_MAX = 100_000
"""The most values in one entry. A bucket with 1,000 lifecycle rules of ten tags each has about half as many."""


def pack_content(text: str) -> dict[str, Any]:
    """Returns the text as the `content` field of a request or export, or as `compressed_content` if it is large.

    Raises InvalidArgument if the text exceeds the size limits.
    """
    content = _check_size(text.encode())
    if len(content) <= PAYLOAD_BYTES_MAX:
        return {"content": text}
    if len(compressed := zlib.compress(content)) > PAYLOAD_BYTES_MAX:
        raise build_size_error(f"{format_bytes(PAYLOAD_BYTES_MAX)} when compressed")
    return {"compressed_content": compressed}


def unpack_content(text: str, compressed: bytes) -> bytes:
    """Returns the JSON from a message's `content` or `compressed_content` field. Raises InvalidArgument."""
    if not compressed:
        return _check_size(text.encode())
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


def require_within_limits(content_bytes: int, values: int) -> None:
    """Raises InvalidArgument if JSON of this size is too large for one run."""
    if content_bytes > CONTENT_BYTES_MAX:
        raise build_size_error(format_bytes(CONTENT_BYTES_MAX))
    if values > VALUES_MAX:
        raise build_size_error(f"{VALUES_MAX:,} values")


def _check_size(content: bytes) -> bytes:
    require_within_limits(len(content), count_values(content))
    return content
