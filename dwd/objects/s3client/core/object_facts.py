"""Converts between object metadata and the HTTP headers of S3 requests and responses.

Source: AWS GetObject, HeadObject, PutObject; "User-defined object metadata" (servers return non-ASCII text as RFC 2047
encoded words).
"""

from collections.abc import Mapping
from urllib.parse import quote, urlencode

from dwd.base.errors import Conflict
from dwd.base.numbers import parse_number
from dwd.base.versions import Lock, LockMode
from dwd.objects.core.checksums import is_md5_etag
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.core.answers import malformed_response_error, unquote_etag
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.s3protocol.checksums import KIND_OF_HEADER
from dwd.objects.s3protocol.dates import parse_http_date, parse_iso_date
from dwd.objects.s3protocol.encoded_words import decode_header_text
from dwd.objects.values import Checksum, ObjectHeaders

ENCRYPTION, SSE_S3 = "x-amz-server-side-encryption", "AES256"
NO_TYPE = "application/octet-stream"
MTIME_HEADER = "x-amz-meta-mtime"
WITH_CHECKSUM: Mapping[str, str] = {"x-amz-checksum-mode": "ENABLED"}
UNVERSIONED = frozenset({"", "null"})
"""The version IDs of objects that were written without versioning."""
SYSTEM_HEADERS = (
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "expires",
    "x-amz-website-redirect-location",
)
_USER_PREFIX = "x-amz-meta-"
_OWN_KEY = ("x-amz-server-side-encryption-customer-algorithm", "x-amz-server-side-encryption-aws-kms-key-id")
"""These headers mark SSE-C and SSE-KMS objects, whose ETag is not their MD5."""
_STORAGE = ("x-amz-storage-class", ENCRYPTION, f"{ENCRYPTION}-aws-kms-key-id", f"{ENCRYPTION}-bucket-key-enabled")
_RETENTION = ("x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date")


def parse_remote_object(key: str, headers: Mapping[str, str]) -> RemoteObject:
    """Parses object metadata from lower-case response headers. Raises Corrupt remote.malformed_answer."""
    size = parse_object_size(headers)
    modified = parse_http_date(headers.get("last-modified", ""))
    if size is None or modified is None:
        raise malformed_response_error("an object has no length or date")
    etag = unquote_etag(headers.get("etag", ""))
    if _is_web_page(etag, headers):
        raise malformed_response_error("got a web page instead of an object")
    return RemoteObject(
        key=key,
        size=size,
        etag=etag,
        modified_unix_ms=modified * 1_000,
        headers=ObjectHeaders(
            content_type=headers.get("content-type") or NO_TYPE,
            system={name: decode_header_text(headers[name]) for name in SYSTEM_HEADERS if name in headers},
            user={
                name.removeprefix(_USER_PREFIX): decode_header_text(value)
                for name, value in headers.items()
                if name.startswith(_USER_PREFIX)
            },
            lock=_parse_lock(headers),
        ),
        checksum=_parse_checksum(headers),
        stored_checksum=next((headers[name] for name in KIND_OF_HEADER if name in headers), ""),
        etag_is_digest=is_md5_etag(etag) and not uses_sse_c_or_kms(headers),
        is_encrypted=ENCRYPTION in headers,
        has_version_id=has_version_id(headers),
    )


def parse_object_size(headers: Mapping[str, str]) -> int | None:
    """Returns the size of the whole object, even for a range response."""
    total = headers.get("content-range", "").rpartition("/")[2]
    return parse_number(total or headers.get("content-length") or headers.get("x-goog-stored-content-length", ""))


def is_decompressed(headers: Mapping[str, str]) -> bool:
    """Returns whether Google Cloud Storage has unpacked an object that it stores with gzip."""
    return headers.get("x-goog-stored-content-encoding") == "gzip" and headers.get("content-encoding") != "gzip"


def check_download(key: str, status: int, headers: Mapping[str, str], etag: str, wanted: ByteRange | None) -> None:
    """Raises Conflict or Corrupt unless a GET response has the requested ETag and byte range."""
    info = parse_remote_object(key, headers)
    if is_decompressed(headers):
        raise malformed_response_error("an object was decompressed in transit; set Cache-Control: no-transform on it")
    if etag and info.etag != etag:
        raise Conflict("remote.changed", f"the server returned a different version of {key!r} than requested")
    start, end = (0, info.size) if wanted is None else (wanted.start, min(wanted.end, info.size))
    if "content-range" in headers:
        is_expected_range = headers["content-range"].endswith(f" {start}-{end - 1}/{info.size}")
    else:
        is_expected_range = status == 200 and (start, end) == (0, info.size)
    if not is_expected_range:
        raise malformed_response_error("got a different byte range than requested")


def is_google(headers: Mapping[str, str]) -> bool:
    """Returns whether the response is from Google Cloud Storage."""
    return any(name.startswith("x-goog-") for name in headers)


def _is_web_page(etag: str, headers: Mapping[str, str]) -> bool:
    """Detects a plain web server's response, which has a length and a date but no S3 headers or S3-style ETag."""
    if is_md5_etag(etag.partition("-")[0]) or any(name.startswith(("x-amz-", "x-goog-")) for name in headers):
        return False
    return not etag or headers.get("content-type", "").startswith("text/html")


def uses_sse_c_or_kms(headers: Mapping[str, str]) -> bool:
    """Returns whether the object uses SSE-C or SSE-KMS, so that its ETag is not its MD5."""
    is_kms = headers.get(ENCRYPTION, "").startswith("aws:kms")
    return is_kms or any(name in headers for name in _OWN_KEY)


def has_version_id(headers: Mapping[str, str]) -> bool:
    return headers.get("x-amz-version-id", "") not in UNVERSIONED


def has_tags(headers: Mapping[str, str]) -> bool:
    """Returns whether the object has tags, which must be fetched separately."""
    return bool(parse_number(headers.get("x-amz-tagging-count", "")))


def build_metadata_headers(said: ObjectHeaders) -> dict[str, str]:
    """Returns the request headers that store an object with this metadata."""
    return {
        **({"x-amz-tagging": urlencode(said.tags, quote_via=quote)} if said.tags else {}),
        **({ENCRYPTION: SSE_S3} if said.kms is not None else {}),
        "content-type": said.content_type,
        **said.system,
        **{_USER_PREFIX + name: value for name, value in said.user.items()},
    }


def select_storage_headers(stored: Mapping[str, str], now_ms: int) -> dict[str, str]:
    """Returns the request headers that give a server-side copy the class, encryption and lock of a HEAD response.

    Source: AWS CopyObject, which carries over none of these, but does keep the checksum's algorithm.
    """
    lock = _parse_lock(stored)
    retention = _RETENTION if lock and lock.until_unix_ms > now_ms else ()  # servers refuse a date in the past
    hold = ("x-amz-object-lock-legal-hold",) if lock and lock.hold else ()
    return {name: stored[name] for name in (*_STORAGE, *retention, *hold) if name in stored}


def _parse_lock(headers: Mapping[str, str]) -> Lock | None:
    """Parses the Object Lock headers. An invalid retention raises Corrupt, so that copies do not lose locks."""
    mode = headers.get("x-amz-object-lock-mode", "").upper()
    hold = headers.get("x-amz-object-lock-legal-hold", "").upper() == "ON"
    if not mode:
        return Lock(hold=True) if hold else None
    until = parse_iso_date(headers.get("x-amz-object-lock-retain-until-date", ""))
    if not until or mode not in {"GOVERNANCE", "COMPLIANCE"}:
        raise malformed_response_error("the retention of an object has no valid mode or date")
    return Lock(mode=LockMode[mode], until_unix_ms=until, hold=hold)


def _parse_checksum(headers: Mapping[str, str]) -> Checksum | None:
    """Returns the full-object checksum. A composite one is ignored, because it depends on the part boundaries."""
    for name, kind in KIND_OF_HEADER.items():
        value = headers.get(name)
        if value is not None and "-" not in value and headers.get("x-amz-checksum-type", "") != "COMPOSITE":
            return Checksum(kind=kind, value=value)
    return None
