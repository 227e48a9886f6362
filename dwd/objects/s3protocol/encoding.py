"""Percent-encoding as S3 wants it in paths, queries and signatures."""

from __future__ import annotations

import re
from urllib.parse import quote, unquote

from dwd.base.errors import InvalidArgument

_UNRESERVED = "-_.~"
_BARE = re.compile(r"[A-Za-z0-9_.~/-]*").fullmatch


def decode(text: str) -> str:
    """Percent-decode as UTF-8. Raises InvalidArgument s3.invalid_uri for anything that is not."""
    try:
        decoded = unquote(text, errors="strict")
        decoded.encode()
    except UnicodeError:
        raise InvalidArgument("s3.invalid_uri", "Couldn't parse the specified URI: it is not UTF-8.") from None
    return decoded


def encode(text: str, *, keep: str = "") -> str:
    """Percent-encode as SigV4 wants it: everything but unreserved characters and `keep`."""
    if _BARE(text) and ("/" in keep or "/" not in text):
        return text
    return quote(text, safe=_UNRESERVED + keep, errors="surrogateescape")
