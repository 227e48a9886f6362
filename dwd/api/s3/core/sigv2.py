"""Verifies AWS Signature Version 2, in presigned URLs and in the Authorization header.

boto3, awscli and s3cmd still create such URLs by default for us-east-1 and other old regions.

Invariants: the signature covers the method, path, x-amz-* headers, Content-Type, Content-MD5 and every query parameter
that changes the request's meaning. Checking the signatures of body chunks needs a signing key, and Version 2 derives
none. So `verification.Verifier` refuses a body with signed chunks.
Source: AWS "Signing and authenticating REST requests (AWS signature version 2)", query string authentication.
"""

import base64
import hmac
from contextlib import suppress

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import SUB_RESOURCES
from dwd.base.errors import Unauthenticated
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.objects.s3protocol.dates import format_sigv4_date, parse_http_date
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD

_SIGNED_PARAMETERS = SUB_RESOURCES | frozenset(
    {
        "versionId",
        "response-content-type",
        "response-content-language",
        "response-expires",
        "response-cache-control",
        "response-content-disposition",
        "response-content-encoding",
    }
)


@frozen
class QueryClaim:
    """The credentials of a version 2 request. They are untrusted until `verify_presigned_v2` succeeds."""

    access_key: str
    signature: str
    expires: str
    """The time in the string to sign: a URL's expiry, or the Date header."""
    payload: str
    stamp: str = ""
    """The signing time, as YYYYMMDDTHHMMSSZ. A presigned URL has none."""


def is_presigned_v2(head: RequestHead) -> bool:
    return "Signature" in head.query and "AWSAccessKeyId" in head.query and "authorization" not in head.headers


def read_query_claim(head: RequestHead, *, now_seconds: int) -> QueryClaim:
    """Parses the URL's credentials. Raises Unauthenticated s3.access_denied if Expires is invalid or past."""
    expires = head.query.get("Expires", "")
    until = parse_number(expires)
    if until is None:
        raise Unauthenticated("s3.access_denied", "Query-string authentication requires the Expires parameter")
    if now_seconds > until:
        raise Unauthenticated("s3.access_denied", "Request has expired")
    return QueryClaim(
        access_key=head.query["AWSAccessKeyId"],
        signature=head.query["Signature"],
        expires=expires,
        payload=head.headers.get("x-amz-content-sha256", UNSIGNED_PAYLOAD),
    )


def read_header_claim(head: RequestHead) -> QueryClaim:
    """Parses `Authorization: AWS KEY:SIGNATURE`. The caller checks the claim's `stamp`. Raises Unauthenticated."""
    headers, stamp = head.headers, ""
    access_key, _, signature = headers["authorization"].removeprefix("AWS ").rpartition(":")
    if not access_key or not (access_key + signature).isprintable():
        raise Unauthenticated("s3.access_denied", "The Authorization header must have the form AWS KEY:SIGNATURE")
    if (seconds := parse_http_date(headers.get("x-amz-date", headers.get("date", "")))) is not None:
        with suppress(ValueError, OverflowError):
            stamp = format_sigv4_date(seconds)
    if not stamp:
        raise Unauthenticated("s3.access_denied", "AWS authentication requires a valid Date or x-amz-date header")
    return QueryClaim(
        access_key=access_key,
        signature=signature,
        expires="" if "x-amz-date" in headers else headers["date"],
        payload=headers.get("x-amz-content-sha256", UNSIGNED_PAYLOAD),
        stamp=stamp,
    )


def verify_presigned_v2(head: RequestHead, claim: QueryClaim, secret: str, *, host_bucket: str = "") -> None:
    """Verifies the signature. `host_bucket` is the bucket named by the Host header.

    Raises Unauthenticated s3.signature_does_not_match.
    """
    for path in _list_signable_paths(head):
        text = query_string_to_sign(head, claim.expires, path=path, host_bucket=host_bucket)
        mac = hmac.digest(secret.encode(), text.encode("utf-8", "surrogateescape"), "sha1")
        if hmac.compare_digest(base64.b64encode(mac), claim.signature.encode()):
            return
    raise Unauthenticated(
        "s3.signature_does_not_match",
        "The request signature we calculated does not match the signature you provided. "
        "Check your key and signing method.",
    )


def query_string_to_sign(head: RequestHead, expires: str, *, path: str, host_bucket: str = "") -> str:
    """Builds the string to sign, using `path` as the request's path."""
    headers = head.headers
    amz = "".join(
        f"{name}:{' '.join(headers[name].split())}\n" for name in sorted(headers) if name.startswith("x-amz-")
    )
    parameters = sorted((name, value) for name, value in head.pairs if name in _SIGNED_PARAMETERS)
    query = "&".join(f"{name}={value}" if value else name for name, value in parameters)
    resource = (f"/{host_bucket}" if host_bucket else "") + path + (f"?{query}" if query else "")
    text = f"{headers.get('content-md5', '')}\n{headers.get('content-type', '')}\n{expires}"
    return f"{head.method}\n{text}\n{amz}{resource}"


def _list_signable_paths(head: RequestHead) -> tuple[str, ...]:
    """Returns the paths that the client may have signed: for a bucket, both with and without a trailing slash.

    boto3 signs `/bucket/` but sends `/bucket`. A percent-encoded path gets no alternative, because the slash could
    change its meaning: `/bucket%2F` names the bucket, but `/bucket%2F/` names an object.
    """
    path, bucket = head.raw_path, f"/{head.bucket}"
    if not head.bucket or head.key or path not in {bucket, f"{bucket}/"}:
        return (path,)
    return bucket, f"{bucket}/"
