"""Translates the error responses of S3 servers into dwd errors.

A 200 response may also contain an error, because CopyObject, UploadPartCopy and CompleteMultipartUpload respond before
they finish. An error body may be a proxy's page instead of S3 XML.

Source: AWS "Error responses", "CopyObject" (on errors during the copy).
"""

import re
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
from dwd.base.work import run_to_completion
from dwd.objects.s3protocol.xml_read import Element, child_texts_by_name, parse_document

DOCUMENT_BYTES_MAX = 64 * 1024
"""The size limit for an error response body. Real S3 error documents are smaller."""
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
    "RequestRateLimitExceeded": (Busy, "remote.slow_down", ""),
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
_BAD_REQUEST, _INSUFFICIENT_STORAGE = 400, 507
_BY_STATUS: Mapping[int, str] = {
    401: "InvalidAccessKeyId",
    403: "AccessDenied",
    408: "RequestTimeout",
    412: "PreconditionFailed",
    429: "SlowDown",
    **dict.fromkeys(set(range(500, 600)) - {_INSUFFICIENT_STORAGE}, "InternalError"),
    501: "NotImplemented",
    503: "SlowDown",
}
"""The S3 error code assumed for each HTTP status if the response has no known S3 error code.

Responses to HEAD and responses from a proxy have none. 404 and 416 are left out on purpose: only S3's own error code
proves that an object or a byte range does not exist.
"""
_FULL = frozenset({"QuotaExceeded", "InsufficientCapacity", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded"})
"""Error codes that mean the server is out of space. The translated error gets the field `full`."""
_FINAL_CODE = re.compile(r"Invalid|Malformed|Missing|NoSuch|NotFound|NotAllowed|TooLong|TooLarge|TooSmall|Already|Lock")
"""Matches the families of error codes that find fault with the request itself."""


@frozen
class Refusal:
    """A translated error, and the bucket's region if the server reported it."""

    error: DwError
    region: str = ""


def parse_error_response(status: int, headers: Mapping[str, str], body: bytes) -> Refusal:
    """Translates a response with status 300 or higher. `headers` have lower-case names."""
    fields = _parse_error(body)
    code = fields.get("Code", "")
    region = headers.get("x-amz-bucket-region", "") or fields.get("Region", "")
    return Refusal(error=_build_error(status, code, fields.get("Message", ""), headers, body), region=region)


def find_embedded_error(body: bytes) -> DwError | None:
    """Returns the error embedded in a 200 response, or None."""
    body = body.lstrip()
    if b"<Error" not in body[:DOCUMENT_BYTES_MAX]:
        return None
    fields = _parse_error(body)
    return _build_error(500, fields["Code"], fields.get("Message", ""), {}, body) if "Code" in fields else None


def is_unsupported(error: DwError) -> bool:
    """Returns whether the S3 server itself, not a proxy, rejected a header or operation as unsupported."""
    return error.fields.get("s3_code") in {"NotImplemented", "InvalidArgument", "MethodNotAllowed"}


def may_refuse_checksums(error: DwError) -> bool:
    """Returns whether a multipart upload may have failed only because it had checksums."""
    return is_unsupported(error) or error.fields.get("s3_code") in {"InvalidRequest", "InvalidPart", "MalformedXML"}


def is_unknown(error: DwError) -> bool:
    """Returns whether the server refused with a code of its own, which may mean "try again".

    A response to HEAD has no code, so its status 400 may stand for any, such as Wasabi's throttling.
    """
    code, status = str(error.fields.get("s3_code", "")), error.fields.get("http_status")
    is_final = ("full" in error.fields or _FINAL_CODE.search(code)) if code else status != _BAD_REQUEST
    return error.code == "remote.refused" and not is_final


def _parse_error(body: bytes) -> dict[str, str]:
    """Returns the fields of an S3 error document, or an empty dict for any other body."""
    try:
        tree: Element = run_to_completion(parse_document(body[:DOCUMENT_BYTES_MAX].strip()))
    except InvalidArgument:
        return {}
    return child_texts_by_name(tree) if tree.name == "Error" else {}


def _build_error(status: int, code: str, message: str, headers: Mapping[str, str], body: bytes) -> DwError:
    translation = _KINDS.get(code) or _KINDS.get(_BY_STATUS.get(status, ""))
    if code:
        text = f"the server returned {_shorten(code)}" + (f": {_shorten(message)}" if message else "")
    elif body:
        text = (
            f"the server returned status {status} with a non-S3 body ({_shorten(headers.get('content-type', 'bytes'))})"
        )
    else:
        text = f"the server returned status {status}"
    if translation is None:
        error = DwError(
            "remote.refused", text, hint="" if code else "check the endpoint and any proxy in front of the server"
        )
    else:
        kind, dwd_code, hint = translation
        error = kind(dwd_code, text, hint=hint)
    error.fields.update(http_status=status, s3_code=_shorten(code))
    if status == _INSUFFICIENT_STORAGE or code in _FULL:
        error.fields["full"] = True
    return error


def _shorten(text: str) -> str:
    return " ".join(text.split())[:TEXT_CHARACTERS_MAX]
