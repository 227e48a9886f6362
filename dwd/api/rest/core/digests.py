"""What a client says of the digest of its body. Source: RFC 9530, `Content-Digest: sha-256=:BASE64:`."""

from __future__ import annotations

import base64
import binascii
import re

from dwd.base.errors import InvalidArgument

_SHA256 = re.compile(r"(?:^|,)\s*sha-256=:([A-Za-z0-9+/=]+):\s*(?=$|,|;)")


def content_sha256(text: str | None) -> str:
    """The SHA-256 in hex that the body must have; empty where nothing is said. Raises InvalidArgument
    rest.invalid_digest for a header without one: a digest that nobody checks would be worse than none.
    """
    if text is None:
        return ""
    match = _SHA256.search(text)
    try:
        digest = base64.b64decode(match[1], validate=True) if match else b""
    except binascii.Error:
        digest = b""
    if len(digest) != 32:
        raise InvalidArgument(
            "rest.invalid_digest", "Content-Digest holds no sha-256", hint="write it as sha-256=:BASE64:"
        )
    return digest.hex()
