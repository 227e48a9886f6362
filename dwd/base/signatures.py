"""Verifies Ed25519 signatures.

`dwd.base.formats.audit.verifier` has its own copy of this code, because it must run as a single standalone file.
"""

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey


def is_valid_signature(public_key: bytes, signature: bytes, message: bytes) -> bool:
    """Returns whether the signature is valid. Returns False unless `public_key` is 32 raw bytes."""
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature, message)
    except InvalidSignature, ValueError:
        return False
    return True
