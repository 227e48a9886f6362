"""Converts blob metadata to and from HTTP headers and JSON, and declares the parameters that blob operations share.

`X-Meta-NAME` here and `x-amz-meta-NAME` in S3 refer to the same user metadata.
"""

from collections.abc import Mapping

from dwd.api.rest.core.models import Document
from dwd.api.rest.core.operations import TEXT, Location, Parameter, path_parameter
from dwd.api.rest.exchange import IDEMPOTENCY_CHARACTERS_MAX
from dwd.api.s3.core.object_headers import entity_headers, read_object_headers
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.values import ObjectHeaders, ObjectInfo

LIST_PATH = "/api/v1/blobs/{bucket}"
BLOB_PATH = "/api/v1/blobs/{bucket}/{key=**}"
META, _S3_META = "x-meta-", "x-amz-meta-"
_KEPT = frozenset(
    {"cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires"}
)


class Blob(Document):
    """A blob's metadata."""

    key: str
    size: int
    """Size in bytes."""
    etag: str
    """Changes whenever the content changes. It is quoted in headers."""
    modified: str
    """RFC 3339, UTC."""
    version: str = ""
    """The version id; empty in an unversioned bucket."""


EXAMPLE: Mapping[str, object] = {
    "key": "2026/cat.jpg",
    "size": 48_213,
    "etag": "5d41402abc4b2a76b9719d911017c592",
    "modified": "2026-07-28T09:30:00.000Z",
    "version": "",
}
BUCKET = path_parameter(
    "bucket", "The bucket name.", "photos", minLength=3, maxLength=63, pattern="^[a-z0-9][a-z0-9.-]*[a-z0-9]$"
)
KEY = path_parameter(
    "key",
    (
        "The blob's key: the rest of the path after the bucket, including slashes. Percent-encode characters that "
        "are not allowed in a URL. Also encode `.` and `..` segments, which many clients remove."
    ),
    "2026/cat.jpg",
    maxLength=1_024,
)
VERSION = Parameter(name="version", place=Location.QUERY, description="The version id. Defaults to the latest version.")
IF_MATCH = Parameter(
    name="If-Match",
    place=Location.HEADER,
    description="Proceed only if the blob currently has this ETag. With `*`, only if the blob exists.",
    example='"5d41402abc4b2a76b9719d911017c592"',
)
IF_NONE_MATCH = Parameter(
    name="If-None-Match",
    place=Location.HEADER,
    description="With `*`, proceed only if the blob does not exist.",
    example="*",
)
IDEMPOTENCY_KEY = Parameter(
    name="Idempotency-Key",
    place=Location.HEADER,
    schema={**TEXT, "minLength": 1, "maxLength": IDEMPOTENCY_CHARACTERS_MAX},
    description=(
        "A unique id for this request. If the request is repeated within a day, to any node in the same region, "
        "it takes effect only once and returns the original response. Use a new key for each different request "
        "for the same blob."
    ),
    example="8e03978e-40d5-43e8-bc93-6894a57f9324",
)
CONTENT_DIGEST = Parameter(
    name="Content-Digest",
    place=Location.HEADER,
    description="The expected SHA-256 of the body (RFC 9530): `sha-256=:BASE64:`.",
)


def blob_of(info: ObjectInfo) -> Blob:
    return Blob(
        key=info.key,
        size=info.size,
        etag=info.etag,
        modified=iso_date(info.modified_unix_ms),
        version=info.version,
    )


def blob_headers(info: ObjectInfo) -> dict[str, str]:
    """Returns the response headers for a GET or HEAD, except Content-Length."""
    headers = {
        (f"X-Meta-{name.removeprefix(_S3_META)}" if name.startswith(_S3_META) else name): value
        for name, value in entity_headers(info).items()
    }
    return {**headers, **version_header(info.version)}


def version_header(version: str) -> dict[str, str]:
    return {"X-Version": version} if version else {}


def stored_headers(headers: Mapping[str, str]) -> ObjectHeaders:
    """Returns the request headers to store with the blob. Raises InvalidArgument."""
    stored = {name: value for name, value in headers.items() if name in _KEPT}
    stored |= {_S3_META + name.removeprefix(META): value for name, value in headers.items() if name.startswith(META)}
    return read_object_headers(stored)
