"""What it means that a server refuses: errors of S3 as errors of ours.

A refusal may also stand in an answer of 200: CopyObject, UploadPartCopy and CompleteMultipartUpload begin to answer
before they are done. And it may be no document of S3 at all, but the page of a proxy.

Source: AWS "Error responses", "CopyObject" (on errors during the copy).
"""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.errors import (
    Busy,
    Conflict,
    Corrupt,
    DwError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unauthenticated,
    Unavailable,
)
from dwd.base.frozen import frozen
from dwd.base.work import finish
from dwd.objects.s3protocol.xml_read import Element, parse_document, texts_of

DOCUMENT_BYTES_MAX = 64 * 1024
"""An error is told in less."""
TEXT_CHARACTERS_MAX = 200

_KINDS: Mapping[str, tuple[type[DwError], str, str]] = {
    "NoSuchKey": (NotFound, "remote.no_such_key", ""),
    "NoSuchVersion": (NotFound, "remote.no_such_key", ""),
    "ObjectLockConfigurationNotFoundError": (NotFound, "remote.no_object_lock", ""),
    "ObjectLockConfigurationNotFound": (NotFound, "remote.no_object_lock", ""),
    "NoSuchObjectLockConfiguration": (NotFound, "remote.no_object_lock", ""),
    "NoSuchBucket": (NotFound, "remote.no_such_bucket", "check the bucket name and the endpoint"),
    "NoSuchUpload": (NotFound, "remote.no_such_upload", ""),
    "AccessDenied": (PermissionDenied, "remote.denied", "grant the access key this permission, or use another key"),
    "AccountProblem": (PermissionDenied, "remote.denied", ""),
    "AllAccessDisabled": (PermissionDenied, "remote.denied", ""),
    "InvalidAccessKeyId": (
        Unauthenticated,
        "remote.bad_keys",
        "check the access key in `dwctl remote list`, and set the correct one",
    ),
    "SignatureDoesNotMatch": (Unauthenticated, "remote.bad_keys", "check that the secret key matches the access key"),
    "ExpiredToken": (Unauthenticated, "remote.keys_expired", "update the credentials"),
    "ExpiredTokenException": (Unauthenticated, "remote.keys_expired", "update the credentials"),
    "InvalidToken": (Unauthenticated, "remote.keys_expired", "update the credentials"),
    "TokenRefreshRequired": (Unauthenticated, "remote.keys_expired", "update the credentials"),
    "RequestTimeTooSkewed": (Unauthenticated, "remote.clock", "synchronize the clocks of this node and the server"),
    "PreconditionFailed": (Conflict, "remote.changed", ""),
    "InvalidRange": (InvalidArgument, "remote.no_such_range", "the object is shorter than expected"),
    "InvalidObjectState": (Conflict, "remote.archived", "restore the object from its archive first"),
    "ConditionalRequestConflict": (Unavailable, "remote.busy_key", ""),
    "OperationAborted": (Unavailable, "remote.busy_key", ""),
    "SlowDown": (Busy, "remote.slow_down", ""),
    "SlowDownRead": (Busy, "remote.slow_down", ""),
    "SlowDownWrite": (Busy, "remote.slow_down", ""),
    "RequestLimitExceeded": (Busy, "remote.slow_down", ""),
    "Throttling": (Busy, "remote.slow_down", ""),
    "ThrottlingException": (Busy, "remote.slow_down", ""),
    "TooManyRequests": (Busy, "remote.slow_down", ""),
    "ServiceUnavailable": (Busy, "remote.slow_down", ""),
    "InternalError": (Unavailable, "remote.internal_error", ""),
    "RequestTimeout": (Unavailable, "remote.timeout", ""),
    "IncompleteBody": (Unavailable, "remote.cut_off", ""),
    "BadDigest": (Corrupt, "remote.bad_digest", "the data was corrupted in transit; try again"),
    "EntityTooLarge": (InvalidArgument, "remote.too_large", ""),
    "NotImplemented": (InvalidArgument, "remote.not_offered", "the server does not support this operation"),
}
_BY_STATUS: Mapping[int, str] = {
    401: "InvalidAccessKeyId",
    403: "AccessDenied",
    408: "RequestTimeout",
    412: "PreconditionFailed",
    429: "SlowDown",
    500: "InternalError",
    501: "NotImplemented",
    502: "InternalError",
    503: "SlowDown",
    504: "InternalError",
}
"""Where there is no document: answers to HEAD have none, and proxies write pages of their own.

404 and 416 are left out on purpose: only S3's own error code shows that something does not exist.
"""
_INSUFFICIENT_STORAGE = 507
_FULL = frozenset({"QuotaExceeded", "InsufficientCapacity", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded"})
"""With these a server says that it has no space. The error then has the field `full`."""


@frozen
class Refusal:
    """`region`: where the server says that the bucket is; empty where it says nothing of it."""

    error: DwError
    region: str = ""


def refusal(status: int, headers: Mapping[str, str], body: bytes) -> Refusal:
    """What an answer of 300 or more says. `headers` have lower-case names."""
    said = _document(body)
    code = said.get("Code", "")
    region = headers.get("x-amz-bucket-region", "") or said.get("Region", "")
    return Refusal(error=_error(status, code, said.get("Message", ""), headers, body), region=region)


def refusal_within(body: bytes) -> DwError | None:
    """The error that stands in an answer of 200."""
    body = body.lstrip()
    if b"<Error" not in body[:DOCUMENT_BYTES_MAX]:
        return None
    said = _document(body)
    return _error(500, said["Code"], said.get("Message", ""), {}, body) if "Code" in said else None


def is_unsupported(error: DwError) -> bool:
    """Returns whether S3 itself, and no proxy, says that it does not take a header or an operation."""
    return error.fields.get("s3_code") in {"NotImplemented", "InvalidArgument", "MethodNotAllowed"}


def _document(body: bytes) -> dict[str, str]:
    """The texts of an error document; nothing for anything else."""
    try:
        tree: Element = finish(parse_document(body[:DOCUMENT_BYTES_MAX].strip()))
    except InvalidArgument:
        return {}
    return texts_of(tree) if tree.name == "Error" else {}


def _error(status: int, code: str, message: str, headers: Mapping[str, str], body: bytes) -> DwError:
    found = _KINDS.get(code) or _KINDS.get(_BY_STATUS.get(status, ""))
    if code:
        told = f"the server returned {_short(code)}" + (f": {_short(message)}" if message else "")
    elif body:
        told = (
            f"the server returned status {status} with a non-S3 body ({_short(headers.get('content-type', 'bytes'))})"
        )
    else:
        told = f"the server returned status {status}"
    if found is None:
        error = DwError(
            "remote.refused", told, hint="" if code else "check the endpoint and any proxy in front of the server"
        )
    else:
        kind, ours, hint = found
        error = kind(ours, told, hint=hint)
    error.fields.update(http_status=status, s3_code=_short(code))
    if status == _INSUFFICIENT_STORAGE or code in _FULL:
        error.fields["full"] = True
    return error


def _short(text: str) -> str:
    return " ".join(text.split())[:TEXT_CHARACTERS_MAX]
