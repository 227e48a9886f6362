"""Key ranges as bytes: the next key after all that share a prefix, and how listings roll up by a delimiter."""

from __future__ import annotations

LAST = b"\xff" * 8
"""Greater than every key: no UTF-8 has such a byte."""


def prefix_end(prefix: bytes) -> bytes:
    """Returns the least key greater than every key that starts with `prefix`."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes((stripped[-1] + 1,)) if stripped else LAST


def common_prefix(key: bytes, prefix: bytes, delimiter: bytes) -> bytes | None:
    """Returns `key` through the first delimiter after `prefix`, or None if there is no such delimiter."""
    if not delimiter:
        return None
    index = key.find(delimiter, len(prefix))
    return None if index < 0 else key[: index + len(delimiter)]


def page_start_key(after: bytes, prefix: bytes, delimiter: bytes) -> bytes:
    """Returns the inclusive start key of the page that follows `after`.

    If `after` lies in a common prefix, that whole prefix is skipped, because it does not sort after `after`.
    """
    if after < prefix:
        return prefix
    rolled = common_prefix(after, prefix, delimiter) if after.startswith(prefix) else None
    return prefix_end(rolled) if rolled is not None else after + b"\0"
