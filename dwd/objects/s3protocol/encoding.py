"""Implements S3's percent-encoding for paths, queries and signatures."""

import re
from urllib.parse import quote, unquote

from dwd.base.errors import InvalidArgument

_UNRESERVED = "-_.~"
_BARE = re.compile(r"[A-Za-z0-9_.~/-]*").fullmatch


def decode(text: str) -> str:
    """Percent-decodes the text. Raises InvalidArgument s3.invalid_uri unless the result is UTF-8."""
    try:
        decoded = unquote(text, errors="strict")
        decoded.encode()
    except UnicodeError:
        raise InvalidArgument("s3.invalid_uri", "Couldn't parse the specified URI: it is not UTF-8.") from None
    return decoded


def encode(text: str, *, keep: str = "") -> str:
    """Percent-encodes everything except unreserved characters and `keep`, as SigV4 requires."""
    if _BARE(text) and ("/" in keep or "/" not in text):
        return text
    return quote(text, safe=_UNRESERVED + keep, errors="surrogateescape")
