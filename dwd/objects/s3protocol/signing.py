"""Computes AWS Signature Version 4, for both signing and verification.

Invariants: nothing here ever puts a secret, a signing key or a signature into an error.
Source: AWS "Signature Version 4 signing process"; for S3 the path is encoded once and never normalized.
"""

import hashlib
import hmac
from collections.abc import Iterable
from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.objects.s3protocol.encoding import encode

ALGORITHM = "AWS4-HMAC-SHA256"
UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD"
_BLOCK_BYTES = hashlib.sha256().block_size


class SigningKeys:
    """Caches derived signing keys, which saves four HMACs per request. When full, it evicts the oldest key."""

    def __init__(self, *, entries_max: int = 10_000) -> None:
        self._entries_max = entries_max
        self._keys: dict[tuple[str, str, str, str], bytes] = {}

    def key(self, secret: str, date: str, region: str, service: str = "s3") -> bytes:
        key = self._keys.get((secret, date, region, service))
        if key is None:
            key = signing_key(secret, date, region, service)
            if len(self._keys) >= self._entries_max:
                del self._keys[next(iter(self._keys))]
            self._keys[secret, date, region, service] = key
        return key


def signing_key(secret: str, date: str, region: str, service: str = "s3") -> bytes:
    """Derives the signing key with an HMAC chain over date, region, service and terminator."""
    key = hmac.digest(b"AWS4" + secret.encode(), date.encode(), "sha256")
    key = hmac.digest(key, region.encode(), "sha256")
    key = hmac.digest(key, service.encode(), "sha256")
    return hmac.digest(key, b"aws4_request", "sha256")


def credential_scope(date: str, region: str, service: str = "s3") -> str:
    """Returns the credential scope. `date` is YYYYMMDD."""
    return f"{date}/{region}/{service}/aws4_request"


def canonical_query(pairs: Iterable[tuple[str, str]]) -> str:
    """Returns the query string, sorted by encoded name and then by value."""
    return "&".join(f"{name}={value}" for name, value in sorted((encode(name), encode(value)) for name, value in pairs))


def string_to_sign(canonical_request: str, *, stamp: str, scope: str) -> str:
    """Returns SigV4's string to sign. `stamp` is YYYYMMDDTHHMMSSZ."""
    digest = hashlib.sha256(canonical_request.encode("utf-8", "surrogateescape")).hexdigest()
    return f"{ALGORITHM}\n{stamp}\n{scope}\n{digest}"


def compute_signature(key: bytes, text: str) -> str:
    """Returns the HMAC-SHA256 of the string to sign, in hex."""
    keyed_inner, keyed_outer = _prepare_hmac(key)
    inner, outer = keyed_inner.copy(), keyed_outer.copy()
    inner.update(text.encode("utf-8", "surrogateescape"))
    outer.update(inner.digest())
    return outer.hexdigest()


@lru_cache(maxsize=1_024)
def _prepare_hmac(key: bytes) -> tuple[hashlib._Hash, hashlib._Hash]:
    """Returns the inner and outer hash states of an HMAC, after they have absorbed the key.

    The result is cached, because OpenSSL takes longer to set up an HMAC than to hash the text.

    Source: RFC 2104 sections 2 and 4.
    """
    block = (key if len(key) <= _BLOCK_BYTES else hashlib.sha256(key).digest()).ljust(_BLOCK_BYTES, b"\0")
    return hashlib.sha256(bytes(byte ^ 0x36 for byte in block)), hashlib.sha256(bytes(byte ^ 0x5C for byte in block))


def sigv2_error() -> InvalidArgument:
    """Returns the error that rejects a SigV2 request.

    Its first two sentences match AWS's message, because some clients recognize them and retry with SigV4.
    """
    return InvalidArgument(
        "s3.invalid_request",
        f"The authorization mechanism you have provided is not supported. Please use {ALGORITHM}. "
        "For boto3 and aws-cli, set signature_version to s3v4. "
        "The server accepts version 2 with the setting s3.signature_v2 = true; "
        "in the Authorization header, it also needs objects.minio_compatible.",
    )
