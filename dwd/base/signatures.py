"""Verifies Ed25519 signatures. The offline verifier has its own copy, because it must stay one file."""

from __future__ import annotations

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey


def is_valid_signature(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Returns whether the signature is valid. Returns False unless `public_key` is 32 raw bytes."""
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature, message)
    except (InvalidSignature, ValueError):
        return False
    return True
