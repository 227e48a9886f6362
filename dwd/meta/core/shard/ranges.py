"""Computes key ranges for listings: where a prefix ends, and which common prefix a delimiter gives a key."""

LAST = b"\xff" * 8
"""A value that sorts after every key, because the byte FF never occurs in UTF-8."""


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
    """Returns the inclusive start key of the page that follows the marker `after`.

    If the marker lies inside a common prefix, all keys with that prefix are skipped. The listing would report them as
    the common prefix, which sorts at or before the marker.
    """
    if after < prefix:
        return prefix
    rolled = common_prefix(after, prefix, delimiter) if after.startswith(prefix) else None
    return prefix_end(rolled) if rolled is not None else after + b"\0"
