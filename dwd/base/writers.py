"""Records in a version's stored headers who wrote it.

The writer is the field `"by":[user,key]` of the headers' last JSON object (`dwd.base.header_format`). It travels with
the headers to other regions and into backups. Earlier releases ignore it, and no digest between regions covers it.

Invariant: a client cannot forge the field. Metadata and tags have only strings as values, never arrays.
"""

import json
from functools import lru_cache
from typing import NamedTuple

from dwd.base import gates
from dwd.base.header_format import FORMAT, decode_header_parts, encode_header_parts

VERSION = gates.WRITERS
"""The first active version that records writers."""
CACHED_MAX = 1_024
_START = b'"by":['
_DEFAULT_HEADERS = encode_header_parts(decode_header_parts(b""))
_DECODER = json.JSONDecoder()
_quote = json.encoder.encode_basestring_ascii


class Writer(NamedTuple):
    """The identity behind a write."""

    user: str
    """A user, a role, an operator, or a part of dwd such as "dwd/lifecycle"."""
    key: str = ""
    """The ID of the access key, API token or job. A session counts as the access key that obtained it."""
    source: int = 0
    """The timestamp of the version that an undo brought back as this one, or 0."""
    saved: int = 0
    """The same, if that version came from a backup."""

    def __str__(self) -> str:
        return f"{self.user} ({self.key})" if self.key else self.user


UNKNOWN = Writer("")
ANONYMOUS = Writer("dwd/anonymous")
CLUSTER = Writer("dwd/cluster")
LIFECYCLE_RULE = Writer("dwd/lifecycle")


def add_writer(headers: bytes, writer: Writer) -> bytes:
    """Adds the writer to encoded headers that have none. The format byte stays, so listings need not parse more."""
    if not writer.user:
        return headers
    headers, field = headers or _DEFAULT_HEADERS, _encode_field(writer)
    return b"%b,{%b}]" % (headers[:-1], field) if headers[:1] == FORMAT else b"%b,%b}]" % (headers[:-2], field)


def read_writer(headers: bytes) -> Writer:
    """Returns the writer in encoded headers, or UNKNOWN, without parsing the other fields."""
    start = headers.rfind(_START)
    return UNKNOWN if start < 0 else _decode_field(headers[start + len(_START) - 1 :])


@lru_cache(CACHED_MAX)
def _encode_field(writer: Writer) -> bytes:
    source = f",{writer.source},{writer.saved}" if writer.saved else f",{writer.source}" if writer.source else ""
    return _START + f"{_quote(writer.user)},{_quote(writer.key)}{source}]".encode()


@lru_cache(CACHED_MAX)
def _decode_field(tail: bytes) -> Writer:
    try:
        values = _DECODER.raw_decode(tail.decode())[0]
    except ValueError:
        return UNKNOWN
    match values:
        case [str(user), str(key), int(source), int(saved), *_]:
            return Writer(user, key, source, saved)
        case [str(user), str(key), int(source)]:
            return Writer(user, key, source)
        case [str(user), str(key)]:
            return Writer(user, key)
        case _:
            return UNKNOWN
