"""Verifies AWS Signature Version 4, in the Authorization header or in the query of a presigned URL.

Verification has three steps, so that this module needs no I/O. `parse_credentials` parses the credentials, the caller
finds the secret of `claim.access_key`, and `verify` checks the signature.

Invariants: the signature covers Host and every x-amz-* header. Each must be a signed header, repeat a query parameter,
or be the payload hash. Signatures are compared in constant time. No error holds a secret, a signing key or an expected
signature.
Source: AWS "Authenticating Requests: Using the Authorization Header" and "... Using Query Parameters". For S3, the path
is encoded once and never normalized.
"""

import hmac
from collections.abc import Mapping
from dataclasses import replace

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.query_headers import PAYLOAD_HASH, parse_query_headers
from dwd.base.errors import InvalidArgument, Unauthenticated
from dwd.base.frozen import fast_dataclass
from dwd.base.numbers import parse_number
from dwd.objects.s3protocol.dates import format_sigv4_date, parse_http_date, parse_sigv4_date
from dwd.objects.s3protocol.encoding import decode, encode
from dwd.objects.s3protocol.signing import (
    ALGORITHM,
    UNSIGNED_PAYLOAD,
    canonical_query,
    compute_signature,
    credential_scope,
    string_to_sign,
)

SKEW_SECONDS_MAX = 15 * 60
EXPIRES_SECONDS_MAX = 7 * 24 * 3600
REGION_CHARACTERS_MAX = 255
"""Bounds the cache of signing keys, in which a client chooses the region."""

_SIGNATURE_DIGITS = 64
_CLOUDFRONT_ID = "x-amz-cf-id"
"""CloudFront adds this header after the client has signed. It has no effect on a request."""


@fast_dataclass
class Claim:
    """A request's credentials and signature. They are untrusted until `verify` succeeds."""

    access_key: str
    date: str
    """The date in the credential scope, as YYYYMMDD."""
    region: str
    stamp: str
    """The signing time, as YYYYMMDDTHHMMSSZ."""
    signed_headers: tuple[str, ...]
    signature: str
    payload: str
    """The value of x-amz-content-sha256: a hex digest, or a marker such as UNSIGNED-PAYLOAD."""
    presigned: bool
    service: str = "s3"

    @property
    def scope(self) -> str:
        return credential_scope(self.date, self.region, self.service)


def is_signed(head: RequestHead) -> bool:
    """Returns whether the request carries a signature, valid or not."""
    return "authorization" in head.headers or _is_presigned(head)


def parse_credentials(
    head: RequestHead,
    *,
    now_seconds: int,
    region: str | None,
    sts_payload: str = "",
    default_payload: str | None = None,
) -> Claim:
    """Parses a signed request's credentials and checks their format and times. `region=None` accepts any region.

    A request to STS does not state the hash of its body, so the caller passes the hash as `sts_payload`.
    `default_payload` replaces a missing x-amz-content-sha256 header.

    Raises InvalidArgument for malformed credentials, or Unauthenticated for a bad time or an unsigned x-amz-* header.
    """
    header = head.headers.get("authorization")
    presigned = _is_presigned(head)
    if header is not None:
        if presigned:
            raise InvalidArgument(
                "s3.invalid_argument",
                "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, "
                "Signature query string parameter or the Authorization header should be specified",
            )
        claim = _parse_header_claim(header, head, sts_payload, default_payload)
        check_skew(claim.stamp, now_seconds)
    else:
        claim = _parse_query_claim(head, sts_payload)
        _check_expiry(claim, head.query["X-Amz-Expires"], now_seconds)
    if len(claim.region) > REGION_CHARACTERS_MAX or not claim.region.isprintable():
        raise _malformed_error("the region is not a valid name", presigned=presigned)
    if region is not None and claim.region != region and not _asks_for_region(head):
        kind = "s3.query_malformed" if presigned else "s3.authorization_malformed"
        raise InvalidArgument(
            kind,
            f"The authorization header is malformed; the region '{claim.region[:64]}' is wrong; expecting '{region}'",
            region=region,
        )
    _check_signed_headers(claim, head)
    return claim


def verify(head: RequestHead, claim: Claim, key: bytes) -> None:
    """Verifies the claim's signature with the signing key `key`. Raises Unauthenticated s3.signature_does_not_match."""
    tail = build_canonical_tail(head, claim)
    path = encode(decode(head.raw_path), keep="/") if "%" in head.raw_path else encode(head.raw_path, keep="/")
    if _signature_matches(head.method, path, tail, claim, key):
        return
    # Some clients leave characters bare that AWS encodes, and sign what they sent.
    if path != head.raw_path and _signature_matches(head.method, head.raw_path, tail, claim, key):
        return
    if len(head.pairs) > len(head.query) and not claim.presigned:  # MinIO's Go clients leave repeated values unsorted
        query = "&".join(canonical_query((pair,)) for pair in sorted(head.pairs, key=lambda pair: pair[0]))
        if _signature_matches(head.method, path, query + tail[tail.index("\n") :], claim, key):
            return
    if "expect" in claim.signed_headers and "expect" not in head.headers:  # proxies answer it, and then remove it
        verify(replace(head, headers={**head.headers, "expect": "100-continue"}), claim, key)
        return
    raise Unauthenticated(
        "s3.signature_does_not_match",
        "The request signature we calculated does not match the signature you provided. "
        "Check your key and signing method.",
    )


def build_canonical_tail(head: RequestHead, claim: Claim) -> str:
    """Builds the part of the canonical request that follows the method and the path.

    That part consists of the query, the signed headers, the list of their names, and the payload hash.
    """
    headers = head.headers
    lines = []
    for name in claim.signed_headers:
        value = headers.get(name, "").strip()
        if "  " in value:
            value = " ".join(part for part in value.split(" ") if part)
        lines.append(f"{name}:{value}\n")
    pairs = head.pairs
    if claim.presigned:
        pairs = tuple(pair for pair in pairs if pair[0] != "X-Amz-Signature")
    query = canonical_query(pairs) if pairs else ""
    return f"{query}\n{''.join(lines)}\n{';'.join(claim.signed_headers)}\n{claim.payload}"


def _asks_for_region(head: RequestHead) -> bool:
    """Returns whether this is GetBucketLocation, which clients sign before they know the region."""
    return head.method == "GET" and not head.key and head.pairs == (("location", ""),)


def _is_presigned(head: RequestHead) -> bool:
    return "X-Amz-Algorithm" in head.query or "X-Amz-Signature" in head.query


def _signature_matches(method: str, path: str, tail: str, claim: Claim, key: bytes) -> bool:
    text = string_to_sign(f"{method}\n{path}\n{tail}", stamp=claim.stamp, scope=claim.scope)
    return hmac.compare_digest(compute_signature(key, text), claim.signature)


def is_signed_for_iam(head: RequestHead) -> bool:
    """Returns whether the signature's scope names IAM. Nothing else tells its requests from those of STS."""
    return "/iam/aws4_request" in (head.headers.get("authorization") or head.query.get("X-Amz-Credential", ""))


def _choose_service(head: RequestHead, sts_payload: str) -> str:
    if not sts_payload:
        return "s3"
    return "iam" if is_signed_for_iam(head) else "sts"


def _parse_header_claim(header: str, head: RequestHead, sts_payload: str, default_payload: str | None) -> Claim:
    algorithm, _, rest = header.partition(" ")
    if algorithm != ALGORITHM:
        raise _unsupported_error()
    fields: dict[str, str] = {}
    for part in rest.split(","):
        name, _, value = part.strip().partition("=")
        fields[name] = value
    try:
        credential, signed, signature = fields["Credential"], fields["SignedHeaders"], fields["Signature"]
    except KeyError as missing:
        raise _malformed_error(f"missing {missing.args[0]}") from None
    stated = head.headers.get(PAYLOAD_HASH, default_payload)
    payload = sts_payload or stated
    if payload is None:
        raise InvalidArgument("s3.invalid_request", "Missing required header for this request: x-amz-content-sha256")
    stamp, service = _read_timestamp(head.headers), _choose_service(head, sts_payload)
    return _build_claim(credential, signed, signature, stamp=stamp, payload=payload, presigned=False, service=service)


def _parse_query_claim(head: RequestHead, sts_payload: str) -> Claim:
    query = head.query
    if query.get("X-Amz-Algorithm") != ALGORITHM:
        raise InvalidArgument("s3.query_malformed", f'X-Amz-Algorithm only supports "{ALGORITHM}"')
    for name in ("X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-SignedHeaders", "X-Amz-Signature"):
        if name not in query:
            raise InvalidArgument("s3.query_malformed", f"Query-string authentication requires {name}.")
    payload = head.headers.get("x-amz-content-sha256") or query.get("X-Amz-Content-Sha256") or UNSIGNED_PAYLOAD
    return _build_claim(
        query["X-Amz-Credential"],
        query["X-Amz-SignedHeaders"],
        query["X-Amz-Signature"],
        stamp=query["X-Amz-Date"],
        payload=sts_payload or payload,
        presigned=True,
        service=_choose_service(head, sts_payload),
    )


def _build_claim(
    credential: str, signed: str, signature: str, *, stamp: str, payload: str, presigned: bool, service: str
) -> Claim:
    parts = credential.rsplit("/", 4)
    if len(parts) != 5 or not parts[0] or parts[4] != "aws4_request" or parts[3] != service:
        raise _malformed_error(
            f'the Credential is mal-formed; expecting "<YOUR-AKID>/YYYYMMDD/REGION/{service}/aws4_request"',
            presigned=presigned,
        )
    if parse_sigv4_date(stamp) is None or stamp[:8] != parts[1]:
        raise _malformed_error("the Credential date does not match the request date", presigned=presigned)
    if len(signature) != _SIGNATURE_DIGITS or not signature.isascii():
        raise _malformed_error("the Signature is not 64 hex digits", presigned=presigned)
    return Claim(
        access_key=parts[0],
        date=parts[1],
        region=parts[2],
        stamp=stamp,
        signed_headers=tuple(signed.split(";")),
        signature=signature,
        payload=payload,
        presigned=presigned,
        service=service,
    )


def _read_timestamp(headers: Mapping[str, str]) -> str:
    stamp = headers.get("x-amz-date")
    if stamp is not None:
        return stamp
    seconds = parse_http_date(headers.get("date", ""))
    if seconds is None:
        raise Unauthenticated("s3.access_denied", "AWS authentication requires a valid Date or x-amz-date header")
    return format_sigv4_date(seconds)


def check_skew(stamp: str, now_seconds: int) -> None:
    """Raises Unauthenticated s3.request_time_too_skewed unless the signing time is close to the present."""
    signed_at = parse_sigv4_date(stamp) or 0
    if abs(now_seconds - signed_at) > SKEW_SECONDS_MAX:
        raise Unauthenticated(
            "s3.request_time_too_skewed",
            "The difference between the request time and the current time is too large.",
            request_time=stamp,
            max_allowed_skew_milliseconds=SKEW_SECONDS_MAX * 1_000,
        )


def _check_expiry(claim: Claim, expires: str, now_seconds: int) -> None:
    seconds = parse_number(expires)
    if not seconds or seconds > EXPIRES_SECONDS_MAX:
        raise Unauthenticated(
            "s3.access_denied", f"X-Amz-Expires must be a number of seconds from 1 to {EXPIRES_SECONDS_MAX}"
        )
    signed_at = parse_sigv4_date(claim.stamp) or 0
    if signed_at - now_seconds > SKEW_SECONDS_MAX:
        raise Unauthenticated("s3.access_denied", "Request is not yet valid")
    if now_seconds > signed_at + seconds:
        raise Unauthenticated("s3.access_denied", "Request has expired", expires=seconds)


def _check_signed_headers(claim: Claim, head: RequestHead) -> None:
    signed = frozenset(claim.signed_headers)
    if "host" not in signed:
        raise _malformed_error("the header 'host' is not signed", presigned=claim.presigned)
    if len(signed) < len(claim.signed_headers):
        # Each name stands for its header's whole value: 3,000 times the same one would make megabytes to be hashed.
        raise _malformed_error("a signed header is listed twice", presigned=claim.presigned)
    covered: dict[str, str] = {}
    for name in head.sent_headers or head.headers:
        if name in signed or name == _CLOUDFRONT_ID or not name.startswith("x-amz-"):
            continue
        covered = covered or {PAYLOAD_HASH: claim.payload, **parse_query_headers(head)}
        if covered.get(name) != head.headers[name]:
            raise Unauthenticated(
                "s3.access_denied",
                "There were headers present in the request which were not signed",
                headers_not_signed=name[:128],
            )


def _malformed_error(why: str, *, presigned: bool = False) -> InvalidArgument:
    if presigned:
        return InvalidArgument("s3.query_malformed", f"The query authentication is malformed; {why}")
    return InvalidArgument("s3.authorization_malformed", f"The authorization header is malformed; {why}")


def _unsupported_error() -> InvalidArgument:
    return InvalidArgument(
        "s3.invalid_request",
        f"The authorization mechanism you have provided is not supported. Please use {ALGORITHM}.",
    )
