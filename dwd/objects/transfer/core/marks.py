"""Writes and reads the mark by which a mirror recognizes its copies, and what others have edited in them.

The mark is the user metadata MARK:

    [time of the source object]-[checksum of its key, size and ETag]-[digest].[digest]...-[fingerprint]

The digests describe what the copy was written with, in the order of FIELDS. That of an absent field is empty. They show
an edit even when the source object is gone. The `Fingerprint` does the same for the contents. Release 1.5 accepts only
a mark without these two.

Invariant: a mirror changes nothing in a remote copy without writing its mark anew, not even its tags.
"""

import json
import zlib
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from enum import Enum, auto

from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.objects.s3client.core.object_facts import MTIME_HEADER, NO_TYPE, SYSTEM_HEADERS
from dwd.objects.s3client.ports import HeaderHandling, RemoteObject
from dwd.objects.s3protocol.dates import http_date, parse_http_date
from dwd.objects.s3protocol.encoded_words import decode_header_text
from dwd.objects.transfer.core.comparison import MARK, MODIFIED, add_user_metadata, read_source_etag
from dwd.objects.transfer.core.part_sizes import PARTS_MAX
from dwd.objects.values import SOURCE_ETAG, ObjectHeaders

TAGS, _USER, _TYPE, _EXPIRES = "tags", "user", "content-type", "expires"
FIELDS = (_TYPE, *SYSTEM_HEADERS, MTIME_HEADER, _USER, TAGS)
"""Marks are stored, so a change of these fields needs a way to read the old ones."""
_ODD = "x"
"""Ends the digest of an Expires that is not in HTTP's form of a date."""
Digests = Mapping[str, str]


class Marking(Enum):
    NONE = auto()
    WITHOUT_DIGESTS = auto()
    FULL = auto()


@frozen
class Fingerprint:
    """Identifies the contents of a copy, by digests of the ETags and checksums that only those contents have.

    One of them is the ETag that S3 computes from MD5s, with parts of `part_bytes`, or without parts if that is 0. So
    the contents can be checked by reading them, whatever the server reports.
    """

    part_bytes: int
    digests: tuple[str, ...]

    @classmethod
    def of(cls, *values: str, part_bytes: int = 0) -> Fingerprint:
        return cls(part_bytes=part_bytes, digests=tuple(dict.fromkeys(map(_digest_value, filter(None, values)))))

    def matches(self, *values: str) -> bool:
        return any(_digest_value(value) in self.digests for value in values if value)


def add_mark(headers: ObjectHeaders, source: RemoteObject, marking: Marking, fingerprint: Fingerprint) -> ObjectHeaders:
    """Returns the headers of a copy with as much of the mark as the metadata has room for."""
    if marking is Marking.NONE:
        return headers
    mark = f"{source.modified_unix_ms}-{_compute_checksum(source, source.etag)}"
    user = add_user_metadata({name: value for name, value in headers.user.items() if name != MARK}, {MARK: mark})
    if marking is Marking.FULL:
        digests = compute_digests(headers)
        contents = ".".join((str(fingerprint.part_bytes), *fingerprint.digests))
        user = add_user_metadata(user, {MARK: f"{mark}-{'.'.join(digests[name] for name in FIELDS)}-{contents}"})
    return replace(headers, user=user)


def read_mark(target: RemoteObject) -> int | None:
    """Returns the source time in the mark of a HEAD response, or None unless the object is a mirror's intact copy."""
    copied_ms, checksum, *_ = _split_mark(target)
    etag = read_source_etag(target)
    return parse_number(copied_ms) if etag and checksum == _compute_checksum(target, etag) else None


def read_digests(copy: RemoteObject) -> Digests:
    """Returns the digests in the mark of a HEAD response, by field. The result is empty if there are none."""
    digests = _split_mark(copy)[2].split(".")
    return dict(zip(FIELDS, digests, strict=True)) if len(digests) == len(FIELDS) else {}


def read_fingerprint(copy: RemoteObject) -> Fingerprint | None:
    """Returns the fingerprint in the mark of a HEAD response, or None if there is no valid one."""
    number, *digests = _split_mark(copy)[3].split(".")
    if (part_bytes := parse_number(number)) is None or (part_bytes and copy.size > part_bytes * PARTS_MAX):
        return None
    return Fingerprint(part_bytes=part_bytes, digests=tuple(digests))


def compute_digests(headers: ObjectHeaders) -> Digests:
    """Returns a digest for each of FIELDS. It is the same for the forms in which servers return one value."""
    user = {name: value for name, value in headers.user.items() if value and name not in {MARK, MODIFIED, SOURCE_ETAG}}
    return {
        **{name: _digest_standard(name, headers.system.get(name, "")) for name in SYSTEM_HEADERS},
        _TYPE: _digest_standard(_TYPE, headers.content_type),
        MTIME_HEADER: _digest_standard(MTIME_HEADER, headers.user.get(MODIFIED, "")),
        _USER: _digest_entries({name: " ".join(_decode(value).split()) for name, value in user.items()}),
        TAGS: _digest_entries(headers.tags),
    }


def find_changed_fields(written: Digests, headers: ObjectHeaders, handling: HeaderHandling) -> set[str]:
    """Returns the fields in which a copy's headers differ from what was written, unless its server explains that."""
    found, defaults = compute_digests(headers), compute_digests(ObjectHeaders(system=handling.defaults))
    explained = {name for name in handling.defaults if written.get(name) == "" and found[name] == defaults[name]}
    if handling.guessed_type == headers.content_type and written.get(_TYPE) == _digest_standard(_TYPE, NO_TYPE):
        explained.add(_TYPE)
    if not handling.keeps_odd_expires and written.get(_EXPIRES, "").endswith(_ODD):
        explained.add(_EXPIRES)
    changed = {name for name, digest in written.items() if digest.removesuffix(_ODD) != found[name].removesuffix(_ODD)}
    return changed - explained - handling.unkept


def undo_server_defaults(copy: ObjectHeaders, source: ObjectHeaders, handling: HeaderHandling) -> ObjectHeaders:
    """Returns the copy's headers without what its server has filled in, because the source lacks it."""
    changed = find_changed_fields(compute_digests(source), copy, handling)
    system = {name: value for name, value in copy.system.items() if name in source.system or name in changed}
    is_guessed = source.content_type == NO_TYPE and _TYPE not in changed
    return replace(copy, system=system, content_type=NO_TYPE if is_guessed else copy.content_type)


def _split_mark(copy: RemoteObject) -> list[str]:
    """Returns at least the four sections of a mark. Missing ones are empty."""
    return [*copy.headers.user.get(MARK, "").split("-"), "", "", ""]


def _digest_value(value: str) -> str:
    """Returns the digest of an ETag or a checksum without its number of parts, which some servers omit."""
    return f"{zlib.crc32(value.partition('-')[0].encode('utf-8', 'surrogatepass')):08x}"


def _digest_standard(name: str, value: str) -> str:
    if not (text := "".join(_decode(value).split())):
        return ""
    if name != _EXPIRES:
        return _digest_entries({name: text})
    seconds = parse_http_date(value)
    is_usual = seconds is not None and http_date(seconds) == value
    return _digest_entries({name: text if seconds is None else str(seconds)}) + ("" if is_usual else _ODD)


def _digest_entries(entries: Mapping[str, str]) -> str:
    return f"{zlib.crc32(json.dumps(sorted(entries.items())).encode()):08x}" if entries else ""


def _decode(value: str) -> str:
    """Returns a header's text. Servers return UTF-8 as it came, as encoded words, or read as Latin-1."""
    text = decode_header_text(value)
    with suppress(UnicodeError):
        while (repaired := text.encode("latin-1", "surrogateescape").decode()) != text:
            text = repaired
    return text


def _compute_checksum(entry: RemoteObject, etag: str) -> str:
    return f"{zlib.crc32(f'{entry.size} {etag} {entry.key}'.encode('utf-8', 'surrogatepass')):08x}"
