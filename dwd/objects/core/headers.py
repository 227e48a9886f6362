"""Object headers as the bytes that metadata keeps (`dwd.base.header_format`).

`more` has what is not at its default: tags, class, access, restored, lock as [mode, until, hold], kms as [context,
bucket key], and origin as [version, stamp, etag]. For an upload it also names the initiator, where that is not the
owner; the object that it becomes keeps the name, which means nothing there.
"""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.base.header_format import FORMAT_WITH_MORE, HeaderParts, damaged_headers, join_headers, split_headers
from dwd.base.versions import Lock, LockMode, Origin
from dwd.objects.encryption import KmsOptions
from dwd.objects.values import ObjectHeaders

HEADERS_BYTES_MAX = 8 * 1024
USER_METADATA_BYTES_MAX = 2 * 1024
"""S3's limit: names and values together."""
DEFAULT = ObjectHeaders()


def encode_headers(headers: ObjectHeaders, *, initiator: str = "") -> bytes:
    """Raises InvalidArgument objects.metadata_too_large."""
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
    more = _more(headers, initiator)
    encoded = join_headers(HeaderParts(headers.content_type, dict(headers.system), dict(headers.user), more))
    if len(encoded) > HEADERS_BYTES_MAX:
        raise InvalidArgument("objects.metadata_too_large", f"object headers are larger than {HEADERS_BYTES_MAX} bytes")
    return encoded


def decode_headers(encoded: bytes) -> ObjectHeaders:
    """Raises VersionRefused (a later format), Corrupt."""
    if not encoded:
        return DEFAULT
    content_type, system, user, more = split_headers(encoded)
    if not more:
        return ObjectHeaders(content_type=content_type, system=system, user=user)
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
        )
    except (ValueError, TypeError) as error:
        raise damaged_headers() from error


def initiator_of(encoded: bytes) -> str:
    """Who began the upload that has these headers; empty where that is its owner. Raises as `decode_headers` does."""
    return str(split_headers(encoded).more.get("initiator", "")) if encoded[:1] == FORMAT_WITH_MORE else ""


def decode_more(encoded: bytes) -> ObjectHeaders:
    """For those who want tags, class, access or lock alone: most objects have none of them, and cost nothing then."""
    return decode_headers(encoded) if encoded[:1] == FORMAT_WITH_MORE else DEFAULT


def origin_of(encoded: bytes, stamp: int) -> Origin | None:
    """Returns the origin of the version with this stamp. A copy may share the headers, but not the identity."""
    origin = decode_more(encoded).origin if b'"origin":[' in encoded else None
    return origin if origin is not None and origin.stamp == stamp else None


def needs_version(headers: ObjectHeaders, initiator: str = "") -> bool:
    """Whether only daemons that know format 2 can read them."""
    return bool(initiator or (headers is not DEFAULT and _more(headers, initiator)))


def _more(headers: ObjectHeaders, initiator: str) -> dict[str, object]:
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
