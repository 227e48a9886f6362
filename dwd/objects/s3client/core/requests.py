"""Builds and signs requests to an S3 server.

Invariants: a request is sent exactly as it was signed, so its path is encoded once and never normalized. The signature
covers the SHA-256 of a buffered body. A streaming body uses UNSIGNED-PAYLOAD, because the headers are sent before its
SHA-256 is known.
Source: AWS "Authenticating Requests: Using the Authorization Header" and "... Using Query Parameters".
"""

import base64
import hashlib
from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.answers import quote_etag
from dwd.objects.s3protocol.dates import format_sigv4_date
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.signing import (
    ALGORITHM,
    UNSIGNED_PAYLOAD,
    SigningKeys,
    canonical_query,
    compute_signature,
    credential_scope,
    string_to_sign,
)


@frozen
class Keys:
    """The credentials that sign requests. Temporary ones have a `session_token`."""

    access_key: str
    secret_key: str = field(repr=False)
    session_token: str = field(default="", repr=False)


@frozen
class Request:
    """An unsigned request. An empty `key` addresses the bucket. `headers` have lower-case names."""

    method: str
    key: str = ""
    query: tuple[tuple[str, str], ...] = ()
    headers: Mapping[str, str] = field(default_factory=dict)
    document: bytes = b""
    streams: bool = False
    """Whether the body is an upload, which is not signed. It is streamed unless it is in `document`."""
    accepts_gzip: bool = False
    """Whether to send `Accept-Encoding: gzip`. That header is not signed, because proxies rewrite it."""
    slow: bool = False
    """Whether the server may send whitespace for minutes before its response."""


@frozen
class SignedRequest:
    """A request that is ready to send. `url` is already encoded and must not be changed."""

    method: str
    url: str
    headers: Mapping[str, str] = field(repr=False)
    document: bytes = field(default=b"", repr=False)


class Signer:
    """Signs requests to one bucket."""

    def __init__(self, bucket: str) -> None:
        self._bucket = bucket
        self._keys = SigningKeys(entries_max=16)

    def sign(self, request: Request, place: ServerAddress, keys: Keys, *, unix_seconds: int) -> SignedRequest:
        base, start = place.origin_and_path(self._bucket)
        path = start + encode(request.key, keep="/")
        query = canonical_query(request.query)
        stamp = format_sigv4_date(unix_seconds)
        payload = UNSIGNED_PAYLOAD if request.streams else hashlib.sha256(request.document).hexdigest()
        if request.streams and "x-amz-trailer" in request.headers:
            payload = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
        headers = {
            **request.headers,
            "host": base.partition("://")[2],
            "x-amz-content-sha256": payload,
            "x-amz-date": stamp,
        }
        if keys.session_token:
            headers["x-amz-security-token"] = keys.session_token
        names = sorted(headers)
        signed = ";".join(names)
        lines = "".join(f"{name}:{' '.join(headers[name].split())}\n" for name in names)
        scope = credential_scope(stamp[:8], place.region)
        text = string_to_sign(
            f"{request.method}\n{path}\n{query}\n{lines}\n{signed}\n{payload}", stamp=stamp, scope=scope
        )
        digest = compute_signature(self._keys.key(keys.secret_key, stamp[:8], place.region), text)
        headers["authorization"] = (
            f"{ALGORITHM} Credential={keys.access_key}/{scope}, SignedHeaders={signed}, Signature={digest}"
        )
        if request.accepts_gzip:
            headers["accept-encoding"] = "gzip"
        url = f"{base}{path}?{query}" if query else base + path
        return SignedRequest(method=request.method, url=url, headers=headers, document=request.document)

    def presign(
        self, request: Request, place: ServerAddress, keys: Keys, *, unix_seconds: int, lasts_seconds: int
    ) -> str:
        """Returns a presigned URL that is valid for `lasts_seconds`. The request's headers are not signed."""
        base, start = place.origin_and_path(self._bucket)
        path, stamp = start + encode(request.key, keep="/"), format_sigv4_date(unix_seconds)
        scope = credential_scope(stamp[:8], place.region)
        auth_query = {
            "X-Amz-Algorithm": ALGORITHM,
            "X-Amz-Credential": f"{keys.access_key}/{scope}",
            "X-Amz-Date": stamp,
            "X-Amz-Expires": str(lasts_seconds),
            "X-Amz-SignedHeaders": "host",
        }
        if keys.session_token:
            auth_query["X-Amz-Security-Token"] = keys.session_token
        query = canonical_query((*request.query, *auth_query.items()))
        canonical = f"{request.method}\n{path}\n{query}\nhost:{base.partition('://')[2]}\n\nhost\n{UNSIGNED_PAYLOAD}"
        text = string_to_sign(canonical, stamp=stamp, scope=scope)
        digest = compute_signature(self._keys.key(keys.secret_key, stamp[:8], place.region), text)
        if not {".", ".."}.isdisjoint(request.key.split("/")):  # browsers would take such segments out of the path
            path = start + encode(request.key)
        return f"{base}{path}?{query}&X-Amz-Signature={digest}"


def content_md5(document: bytes) -> str:
    """Returns the value of the header Content-MD5."""
    return base64.b64encode(hashlib.md5(document, usedforsecurity=False).digest()).decode()


def build_if_match(etag: str) -> dict[str, str]:
    return {"if-match": quote_etag(etag)} if etag else {}


def build_xml_request(method: str, key: str, resource: str, document: bytes) -> Request:
    headers = {"content-md5": content_md5(document), "content-type": "application/xml"}
    return Request(method=method, key=key, query=((resource, ""),), headers=headers, document=document)
