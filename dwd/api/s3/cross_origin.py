"""Answers CORS preflight requests, and adds CORS headers to replies."""

from collections.abc import Mapping
from dataclasses import replace

from dwd.api.s3.core.cors import METHODS, CorsRule, build_cors_headers, decode_rules
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Corrupt, InvalidArgument, PermissionDenied, Unavailable
from dwd.objects.ports import Objects

KIND = "cors"
"""The name under which a bucket's CORS rules are stored among its other configurations."""
_OPEN = (CorsRule(origins=("http*", "*"), methods=tuple(sorted(METHODS)), headers=("*",)),)
"""MinIO's default rule, which allows every origin.

The pattern "http*" makes the response echo the origin instead of "*", as requests with credentials require.
"""


def handle_preflight(objects: Objects, head: RequestHead) -> Reply:
    """Answers an unsigned CORS preflight request. Raises InvalidArgument, PermissionDenied."""
    method = head.headers.get("access-control-request-method", "")
    if not head.headers.get("origin") or not method:
        raise InvalidArgument(
            "s3.invalid_request",
            "Insufficient information. Origin and Access-Control-Request-Method headers are needed.",
        )
    allowed = build_cors_headers(_load_rules(objects, head.bucket), method, head.headers)
    if allowed is None:
        raise PermissionDenied(
            "s3.cors_refused",
            "CORSResponse: This CORS request is not allowed. This is usually because the evaluation of Origin, request "
            "method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted by the "
            "resource's CORS spec.",
        )
    return Reply(headers=allowed)


def with_cors(objects: Objects, reply: Reply, *, bucket: str, method: str, headers: Mapping[str, str]) -> Reply:
    """Returns the reply with CORS headers, if the bucket allows the request's origin."""
    if "origin" not in headers or not bucket:
        return reply
    requested_method = headers.get("access-control-request-method", method)
    rules = _try_load_rules(objects, bucket)
    allowed = build_cors_headers(rules, requested_method, headers)
    if allowed is not None and rules is _OPEN:
        allowed["Access-Control-Expose-Headers"] = ", ".join([*reply.headers, "Date", "x-amz-request-id"])
    return reply if allowed is None else replace(reply, headers={**allowed, **reply.headers})


def _try_load_rules(objects: Objects, bucket: str) -> tuple[CorsRule, ...]:
    """Returns the bucket's CORS rules, or no rules if they cannot be loaded.

    The request was already executed, so a failure to load the rules must not turn its reply into an error.
    """
    try:
        return _load_rules(objects, bucket)
    except Corrupt, Unavailable:
        return ()


def _load_rules(objects: Objects, bucket: str) -> tuple[CorsRule, ...]:
    return decode_rules(objects.known_document(bucket, KIND)) or (_OPEN if objects.is_minio_compatible(bucket) else ())
