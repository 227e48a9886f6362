"""Answers CORS preflight requests, and adds CORS headers to replies."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from dwd.api.s3.core.cors import CorsRule, allowing_headers, decode_rules
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Corrupt, InvalidArgument, PermissionDenied, Unavailable
from dwd.objects.ports import Objects

KIND = "cors"
"""The bucket's document that holds its rules."""


def preflight(objects: Objects, head: RequestHead) -> Reply:
    """OPTIONS of a bucket or object; nobody signs it. Raises InvalidArgument, PermissionDenied."""
    method = head.headers.get("access-control-request-method", "")
    if not head.headers.get("origin") or not method:
        raise InvalidArgument(
            "s3.invalid_request",
            "Insufficient information. Origin and Access-Control-Request-Method headers are needed.",
        )
    allowed = allowing_headers(decode_rules(objects.known_document(head.bucket, KIND)), method, head.headers)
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
    asked = headers.get("access-control-request-method", method)
    allowed = allowing_headers(_rules(objects, bucket), asked, headers)
    return reply if allowed is None else replace(reply, headers={**allowed, **reply.headers})


def _rules(objects: Objects, bucket: str) -> tuple[CorsRule, ...]:
    """None where this node does not know them: the request itself was answered already."""
    try:
        return decode_rules(objects.known_document(bucket, KIND))
    except (Corrupt, Unavailable):
        return ()
