"""Verifies Ed25519 signatures.

`dwd.base.formats.audit.verifier` has its own copy of this code, because it must run as a single standalone file.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey


def is_valid_signature(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Returns whether the signature is valid. Returns False unless `public_key` is 32 raw bytes."""
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature, message)
    except (InvalidSignature, ValueError):
        return False
    return True


if TYPE_CHECKING:  # former names, written by `make former-names`
    is_signed = is_valid_signature
