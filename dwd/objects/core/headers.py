"""Encodes and decodes object headers for storage in metadata. `dwd.base.header_format` defines the outer format.

That format ends with an optional JSON object, `more`. It holds whichever of these extended fields are set:

    tags        the object's tags
    class       the storage class
    access      the owner and ACL
    restored    when the restored copy of an archived object expires
    lock        [mode, retain until, legal hold]
    kms         [encryption context, whether an S3 Bucket Key is enabled]
    origin      [version ID, timestamp, ETag] of a version that was imported from another server
    edits       who edited the tags, ACL or lock (`dwd.objects.core.edits`)
    by          the writer (`dwd.base.writers`)

A multipart upload also stores the user who started it, if that is not the owner. The completed object keeps that field
but does not use it.
"""

from dataclasses import replace
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.header_format import (
    FORMAT_WITH_MORE,
    HeaderParts,
    damaged_headers_error,
    decode_header_parts,
    encode_header_parts,
)
from dwd.base.versions import Lock, LockMode, Origin
from dwd.base.writers import add_writer, read_writer
from dwd.objects.encryption import KmsOptions
from dwd.objects.values import ObjectHeaders

HEADERS_BYTES_MAX = 8 * 1024
USER_METADATA_BYTES_MAX = 2 * 1024
"""S3's limit on the total size of user metadata names and values."""
DEFAULT = ObjectHeaders()
SHORT_BYTES_MAX, SHORT_CACHED_MAX = 256, 1_024
"""Headers this short are parsed once. They mostly hold just a content type and a writer, which many objects share."""


def encode_headers(headers: ObjectHeaders, *, initiator: str = "") -> bytes:
    """Encodes the headers, as empty bytes for the defaults. Raises InvalidArgument objects.metadata_too_large."""
    return add_writer(encode_without_writer(headers, initiator=initiator), headers.writer)


def encode_without_writer(headers: ObjectHeaders, *, initiator: str = "") -> bytes:
    """Works like `encode_headers`, but omits the writer, which does not count toward the size limits."""
    if headers == DEFAULT and not initiator:
        return b""
    used = sum(len(name.encode()) + len(value.encode()) for name, value in headers.user.items())
    if used > USER_METADATA_BYTES_MAX:
        raise InvalidArgument(
            "objects.metadata_too_large",
            f"user metadata is {used} bytes; the limit is {USER_METADATA_BYTES_MAX}",
            hint="shorten the metadata; both names and values count",
            limit=USER_METADATA_BYTES_MAX,
        )
    more = _collect_extended_fields(headers, initiator)
    encoded = encode_header_parts(HeaderParts(headers.content_type, dict(headers.system), dict(headers.user), more))
    if len(encoded) > HEADERS_BYTES_MAX:
        raise InvalidArgument("objects.metadata_too_large", f"object headers are larger than {HEADERS_BYTES_MAX} bytes")
    return encoded


def decode_headers(encoded: bytes) -> ObjectHeaders:
    """Decodes stored headers. Raises Corrupt, or VersionRefused for a newer format."""
    if not encoded:
        return DEFAULT
    return _decode_short(encoded) if len(encoded) <= SHORT_BYTES_MAX else _decode(encoded)


@lru_cache(SHORT_CACHED_MAX)
def _decode_short(encoded: bytes) -> ObjectHeaders:
    return _decode(encoded)


def _decode(encoded: bytes) -> ObjectHeaders:
    content_type, system, user, more = decode_header_parts(encoded)
    writer = read_writer(encoded)
    if encoded[:1] != FORMAT_WITH_MORE:
        return ObjectHeaders(content_type=content_type, system=system, user=user, writer=writer)
    try:
        mode, until, hold = more.get("lock", (0, 0, False))
        context, bucket_key = more.get("kms", ("", False))
        version, stamp, etag = more.get("origin", ("", 0, ""))
        return ObjectHeaders(
            content_type=content_type,
            system=system,
            user=user,
            tags=more.get("tags", {}),
            storage_class=more.get("class", ""),
            access=more.get("access", ""),
            lock=Lock(mode=LockMode(mode), until_unix_ms=until, hold=hold) if "lock" in more else None,
            restored_until_ms=int(more.get("restored", 0)),
            kms=KmsOptions(context=context, bucket_key=bucket_key) if "kms" in more else None,
            origin=Origin(version=version, stamp=stamp, etag=etag) if version else None,
            writer=writer,
        )
    except (ValueError, TypeError) as error:
        raise damaged_headers_error() from error


def decode_returning_headers(encoded: bytes) -> ObjectHeaders:
    """Decodes the headers that a version keeps when a copy of it becomes the latest version again."""
    return replace(decode_headers(encoded), restored_until_ms=0, origin=None, lock=None)


def initiator_of(encoded: bytes) -> str:
    """Returns the user who started an upload, or "" if none is recorded. Raises as `decode_headers` does."""
    return str(decode_header_parts(encoded).more.get("initiator", "")) if encoded[:1] == FORMAT_WITH_MORE else ""


def decode_if_extended(encoded: bytes) -> ObjectHeaders:
    """Decodes the headers only if they have extended fields such as tags. Most objects have none, and get DEFAULT."""
    return decode_headers(encoded) if encoded[:1] == FORMAT_WITH_MORE else DEFAULT


def decode_import_origin(encoded: bytes, stamp: int) -> Origin | None:
    """Returns the original version ID, timestamp and ETag of an imported version, or None if it was not imported.

    A copy of an imported version may inherit these fields. They are therefore valid only if their timestamp equals
    `stamp`, the timestamp of the version that has the headers.
    """
    origin = decode_if_extended(encoded).origin if b'"origin":[' in encoded else None
    return origin if origin is not None and origin.stamp == stamp else None


def _collect_extended_fields(headers: ObjectHeaders, initiator: str) -> dict[str, object]:
    lock = headers.lock
    more: dict[str, object] = {
        "tags": dict(headers.tags),
        "class": headers.storage_class,
        "access": headers.access,
        "lock": None if lock is None else [lock.mode, lock.until_unix_ms, lock.hold],
        "restored": headers.restored_until_ms,
        "initiator": initiator,
    }
    if headers.kms is not None:
        more["kms"] = [headers.kms.context, headers.kms.bucket_key]
    if headers.origin is not None:
        more["origin"] = [headers.origin.version, headers.origin.stamp, headers.origin.etag]
    return {name: value for name, value in more.items() if value}
