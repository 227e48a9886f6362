"""Names, encodes and decodes S3 checksums.

Source: AWS "Checking object integrity in Amazon S3". CRCs are big-endian before base64.
"""

import base64
import binascii

from dwd.objects.core.hashers import Hasher, new_hasher
from dwd.objects.values import ChecksumKind

__all__ = ["DIGEST_BYTES", "HEADER_OF", "KIND_OF_HEADER", "Hasher", "decode_digest", "encode_digest", "new_hasher"]

DIGEST_BYTES = {kind: len(new_hasher(kind).digest()) for kind in ChecksumKind}
HEADER_OF = {kind: f"x-amz-checksum-{kind.value.lower()}" for kind in ChecksumKind}
KIND_OF_HEADER = {header: kind for kind, header in HEADER_OF.items()}


def encode_digest(digest: bytes) -> str:
    return base64.b64encode(digest).decode("ascii")


def decode_digest(text: str, size: int) -> bytes | None:
    """Decodes a base64 digest. Returns None if it is invalid or not `size` bytes long."""
    try:
        digest = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        return None
    return digest if len(digest) == size else None
