"""Maps errors to the REST API's HTTP statuses and problem documents.

An error is looked up by its code first, and then by its class. Every problem document says what to do next. Only
operators see the text of internal errors: an application learns what to do, not which node failed.

Source: RFC 9457 (members, `about:blank`), RFC 9110 section 15 (statuses).
"""

import json
from collections.abc import Mapping
from typing import Any

from dwd.base import errors
from dwd.base.errors import DwError
from dwd.base.fixed_limits import is_fixed_limit_error
from dwd.base.frozen import frozen

MEDIA_TYPE = "application/problem+json"
RETRY_AFTER_SECONDS = 1
ASK = "report the request id to the cluster's operators"


@frozen(kw_only=False)
class _Kind:
    """How a class of errors is reported. If set, `public` replaces the error's message for applications."""

    status: int
    next: str
    public: str = ""


_AGAIN = "retry after the number of seconds in Retry-After"
_BY_KIND: tuple[tuple[type[DwError], _Kind], ...] = (
    (errors.InvalidArgument, _Kind(400, "fix the problem described in `detail`; do not retry the request unchanged")),
    (errors.Unauthenticated, _Kind(401, "send a valid token: `Authorization: Bearer TOKEN`")),
    (
        errors.PermissionDenied,
        _Kind(
            403, "use a token with the required permission; an administrator can create one with `dwctl token create`"
        ),
    ),
    (errors.NotFound, _Kind(404, "check the name, or list the parent resource to see what exists")),
    (errors.AlreadyExists, _Kind(409, "choose another name, or use the existing resource")),
    (errors.Conflict, _Kind(409, "check the current state before you retry")),
    (errors.SafetyRefused, _Kind(409, "fix the problem described in `detail` first")),
    (errors.Busy, _Kind(503, _AGAIN)),
    (errors.NoSpace, _Kind(507, ASK, "the storage is full")),
    (
        errors.Unavailable,
        _Kind(503, _AGAIN, "the cluster is temporarily unable to handle the request; nothing was changed"),
    ),
    (errors.DeadlineExceeded, _Kind(503, _AGAIN, "the request timed out; nothing was changed")),
    (
        errors.OutcomeUnknown,
        _Kind(
            504,
            "check whether the request took effect, or retry with the same Idempotency-Key",
            "the cluster did not respond in time; the request may still take effect",
        ),
    ),
    (errors.VersionRefused, _Kind(501, "upgrade the nodes that run an older version")),
)
_FAILED = _Kind(500, ASK, "internal error on the node")

_PUBLIC_CODES = frozenset(
    {
        "geo.no_quorum",
        "geo.quorum_incomplete",
        "geo.bytes_away",
        "geo.relearning",
        "geo.strong_changing",
        "geo.undecided",
        "geo.not_here_yet",
        "restore.not_here_yet",
        "restore.object_lost",
    }
)
"""The codes of errors whose details are shown to applications, and not only to operators.

These errors mean that the cross-region consistency level that the application chose cannot be met. The application then
needs to know which regions answered.
"""
_SQL_PREFIX = "sql."
"""The prefix of SQL error codes.

These errors concern only the caller's own query, so their details are never hidden.
"""
_BY_CODE = {
    "geo.level_not_offered": 501,
    "objects.idempotency_key_reused": 422,
    "objects.precondition_failed": 412,
    "objects.range_not_satisfiable": 416,
    "objects.rule_broken": 422,
    "objects.rule_size": 413,
    "objects.too_large": 413,
    "rest.body_too_large": 413,
    "rest.media_type": 415,
    "rest.method_not_allowed": 405,
    "rest.not_acceptable": 406,
    "rest.request_timeout": 408,
    "rest.too_many_requests": 429,
    "security.slowed": 429,
    "sql.timeout": 422,  # the same query would run out of time again
    "sql.too_many_failures": 429,
}
_TITLES = {
    400: "Bad Request",
    401: "Unauthorized",
    403: "Forbidden",
    404: "Not Found",
    405: "Method Not Allowed",
    406: "Not Acceptable",
    408: "Request Timeout",
    409: "Conflict",
    412: "Precondition Failed",
    413: "Content Too Large",
    415: "Unsupported Media Type",
    416: "Range Not Satisfiable",
    422: "Unprocessable Content",
    429: "Too Many Requests",
    500: "Internal Server Error",
    501: "Not Implemented",
    503: "Service Unavailable",
    504: "Gateway Timeout",
    507: "Insufficient Storage",
}
_SHARED = {
    "s3.bad_digest": ("rest.digest_mismatch", "the body does not match its digest"),
    "s3.content_sha256_mismatch": ("rest.digest_mismatch", "the body does not match its digest"),
    "s3.entity_too_large": ("objects.too_large", "a request can upload at most 5 GiB"),
    "s3.incomplete_body": ("rest.incomplete_body", "the body is shorter or longer than its declared length"),
    "s3.invalid_argument": ("rest.invalid_header", ""),
    "s3.invalid_digest": ("rest.invalid_digest", "the body digest is malformed"),
    "s3.invalid_uri": (
        "rest.bad_target",
        "the request target is not valid UTF-8 or has too many parameters",
    ),
    "s3.malformed_xml": ("rest.body_too_large", "the document is too large"),
    "s3.metadata_too_large": ("objects.metadata_too_large", "the total size of the X-Meta headers is too large"),
    "s3.not_implemented": ("rest.condition", ""),
    "s3.request_timeout": ("rest.request_timeout", "timed out reading the body"),
    "validation.json": ("rest.bad_body", ""),
}
"""Translates errors from modules shared with the S3 API into a REST error code and message.

An empty message means that the original message is kept.
"""


def problem_headers(problem: Mapping[str, Any]) -> dict[str, str]:
    """Returns the headers that the problem's status requires."""
    status, fields, headers = problem["status"], problem["fields"], {"Content-Type": MEDIA_TYPE}
    if status in {429, 503}:
        headers["Retry-After"] = str(fields.get("retry_after_seconds", RETRY_AFTER_SECONDS))
    if status == 401:
        headers["WWW-Authenticate"] = 'Bearer realm="dwd"'
    if status == 405:
        headers["Allow"] = str(fields.get("allow", ""))
    if status == 416 and "size" in fields:
        headers["Content-Range"] = f"bytes */{fields['size']}"
    return headers


def build_problem_document(
    error: DwError, request_id: str, *, for_operator: bool, repeatable: bool = True
) -> dict[str, Any]:
    """Converts an error to a problem document with the fields of `models.Problem`.

    `repeatable` means that the request does no harm if it takes effect twice. Only then is an unknown outcome reported
    as retryable.
    """
    code, message = error.code, error.message
    if is_fixed_limit_error(error):
        hint = error.hint or "this limit is fixed; remove one first"
        error = errors.Conflict(code, message, hint=hint, **error.fields)
    if code in _SHARED:
        code, words = _SHARED[code]
        message = words or message
    kind = next((candidate for cause, candidate in _BY_KIND if isinstance(error, cause)), _FAILED)
    hidden = bool(kind.public) and not for_operator and code not in _PUBLIC_CODES and not code.startswith(_SQL_PREFIX)
    status = _BY_CODE.get(code, kind.status)
    return {
        "type": "about:blank",
        "title": _TITLES[status],
        "status": status,
        "detail": kind.public if hidden else message,
        "code": code,
        "next": kind.next if hidden else error.hint or kind.next,
        "retryable": error.retryable and (repeatable or not isinstance(error, errors.OutcomeUnknown)),
        "request_id": request_id,
        "fields": {name: value for name, value in error.fields.items() if not hidden or name == "sqlstate"},
    }


def encode(document: Mapping[str, object]) -> bytes:
    """Encodes a document as compact UTF-8 JSON."""
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode("utf-8", "replace")
