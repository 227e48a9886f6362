"""Writes and reads the mark by which a mirror recognizes its copies, and what others have edited in them.

The mark is the user metadata MARK:

    [time of the source object]-[checksum of its key, size and ETag]-[digest].[digest]...

The digests describe what the copy was written with: one for each standard header, one for the user metadata, and one
for the tags. They show an edit even when the source object is gone. Release 1.5 accepts only a mark without them.

Hazard: a server that changes a header on its own makes every copy look edited. So the digests leave out what servers
are known to add or to format anew.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Mapping
from dataclasses import replace
from enum import Enum, auto

from dwd.base.numbers import parse_number
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3protocol.encoded_words import decode_header_text
from dwd.objects.transfer.core.comparison import MARK, MODIFIED, add_user_metadata, read_source_etag
from dwd.objects.values import SOURCE_ETAG, ObjectHeaders

NO_TYPE = "application/octet-stream"


class Marking(Enum):
    NONE = auto()
    WITHOUT_DIGESTS = auto()
    FULL = auto()


def add_mark(headers: ObjectHeaders, source: RemoteObject, marking: Marking) -> ObjectHeaders:
    """Returns the headers of a copy with as much of the mark as the metadata has room for."""
    if marking is Marking.NONE:
        return headers
    mark = f"{source.modified_unix_ms}-{_compute_checksum(source, source.etag)}"
    user = add_user_metadata({name: value for name, value in headers.user.items() if name != MARK}, {MARK: mark})
    if marking is Marking.FULL:
        digests = sorted({*_digest_headers(headers), _digest_tags(headers.tags)})
        user = add_user_metadata(user, {MARK: f"{mark}-{'.'.join(digests)}"})
    return replace(headers, user=user)


def read_mark(target: RemoteObject) -> int | None:
    """Returns the source time in the mark of a HEAD response, or None unless the object is a mirror's intact copy."""
    copied_ms, checksum, _ = _split_mark(target)
    etag = read_source_etag(target)
    return parse_number(copied_ms) if etag and checksum == _compute_checksum(target, etag) else None


def has_new_headers(copy: RemoteObject) -> bool:
    """Returns whether the mark shows that the copy was written with other headers. A removed one does not count."""
    _, _, digests = _split_mark(copy)
    had_type = _digest("standard", {"content-type": NO_TYPE}) not in digests
    headers = undo_server_defaults(copy, had_caching=False, had_type=had_type)
    return bool(digests) and not _digest_headers(headers) <= digests


def has_new_tags(copy: RemoteObject) -> bool:
    """Returns whether the copy has tags, and the mark shows that it was written with others."""
    _, _, digests = _split_mark(copy)
    return bool(digests and copy.headers.tags) and _digest_tags(copy.headers.tags) not in digests


def undo_server_defaults(copy: RemoteObject, *, had_caching: bool, had_type: bool) -> ObjectHeaders:
    """Returns the copy's headers without what its server may have filled in, because it was written without it."""
    headers = copy.headers
    if copy.may_add_caching and not had_caching:
        headers = replace(headers, system={k: v for k, v in headers.system.items() if k != "cache-control"})
    return replace(headers, content_type=NO_TYPE) if copy.may_guess_type and not had_type else headers


def _split_mark(copy: RemoteObject) -> tuple[str, str, set[str]]:
    copied_ms, _, rest = copy.headers.user.get(MARK, "").partition("-")
    checksum, _, digests = rest.partition("-")
    return copied_ms, checksum, set(digests.split(".")) if digests else set()


def _digest_headers(headers: ObjectHeaders) -> set[str]:
    user = {name: value for name, value in headers.user.items() if name not in {MARK, MODIFIED, SOURCE_ETAG}}
    standard = {"content-type": headers.content_type, **headers.system}
    return {_digest("user", user)} | {
        _digest("standard", {name: value}) for name, value in standard.items() if name != "expires" and value
    }


def _digest_tags(tags: Mapping[str, str]) -> str:
    return f"{zlib.crc32(json.dumps(sorted(tags.items())).encode()):08x}"


def _digest(kind: str, entries: Mapping[str, str]) -> str:
    """Leaves out white space, empty values and all but ASCII, which servers return in different ways."""
    texts = ("".join(f"{name}={decode_header_text(value)}".split()) for name, value in entries.items() if value)
    ascii_texts = sorted(text.encode("ascii", "ignore") for text in texts)
    return f"{zlib.crc32(b' '.join([kind.encode(), *ascii_texts])):08x}"


def _compute_checksum(entry: RemoteObject, etag: str) -> str:
    return f"{zlib.crc32(f'{entry.size} {etag} {entry.key}'.encode('utf-8', 'surrogatepass')):08x}"
