"""Encodes an object's headers for the metadata store: b"" if all are defaults, otherwise a format byte and JSON.

    [1 format = 1][JSON array: content type, {system}, {user}]
    [1 format = 2][JSON array: content type, {system}, {user}, {more}]

`system` holds standard HTTP headers, `user` holds user metadata, and `more` holds further attributes such as tags. See
`dwd.objects.core.headers` for details. Format 2 is written only if `more` is not empty, so daemons that know only
format 1 can read all other objects. From active version 21 on, format 1 may also have a `more` that holds only the
writer (`dwd.base.writers`).
"""

import json
from typing import Any, NamedTuple

from dwd.base.errors import Corrupt, VersionRefused

FORMAT = b"\x01"
FORMAT_WITH_MORE = b"\x02"
CONTENT_TYPE_DEFAULT = "application/octet-stream"
EDITS, EDITS_SEARCH_BYTES = "edits", b'"edits":['
"""The field of `more` that records edits, and the bytes by which to find it."""
_DECODER = json.JSONDecoder()
_ENCODER = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)


class HeaderParts(NamedTuple):
    """The parts of the JSON array."""

    content_type: str
    system: dict[str, str]
    user: dict[str, str]
    more: dict[str, Any]


def encode_header_parts(parts: HeaderParts) -> bytes:
    """Encodes the headers for storage, omitting empty values in `more`."""
    more = {name: value for name, value in parts.more.items() if value}
    form, array = (FORMAT_WITH_MORE, (*parts[:3], more)) if more else (FORMAT, parts[:3])
    return form + _encode_json(array)


def tag_search_bytes(key: str, value: str) -> bytes:
    """Returns the bytes to search for in encoded headers to find objects with this tag.

    Every object with the tag matches, but other objects may match too.
    """
    return _encode_json({key: value})[1:-1]


def origin_search_bytes(version: str) -> bytes:
    """Returns the bytes to search for in encoded headers to find an object that was imported from another server.

    `version` is the object's version ID on that server. In the headers, these bytes are directly followed by the
    timestamp of the local write (`Origin.stamp`). Text supplied by a user cannot produce a match.
    """
    return _encode_json({"origin": [version, 0]})[1:-3]


def decode_header_parts(encoded: bytes) -> HeaderParts:
    """Decodes stored headers. Raises VersionRefused for a newer format, or Corrupt."""
    if not encoded:
        return HeaderParts(CONTENT_TYPE_DEFAULT, {}, {}, {})
    if encoded[:1] not in {FORMAT, FORMAT_WITH_MORE}:
        raise VersionRefused("objects.headers_format", f"object headers of unknown format {encoded[0]}")
    try:
        content_type, system, user, *rest = _DECODER.decode(encoded[1:].decode(errors="surrogatepass"))
        return HeaderParts(content_type, system, user, dict(rest[0]) if rest else {})
    except (ValueError, TypeError) as error:
        raise damaged_headers_error() from error


def damaged_headers_error() -> Corrupt:
    """Returns the error for headers that cannot be read."""
    return Corrupt("objects.headers_damaged", "stored object headers cannot be read")


def _encode_json(value: object) -> bytes:
    return _ENCODER.encode(value).encode()
