"""Splits MinIO's encrypted streams into their chunks.

A chunk is up to 16 KiB of ciphertext and a tag of 16 bytes. Its nonce ends in its number, from 1, as four little-endian
bytes. Its associated data is a byte that marks the last chunk, and the tag of an empty chunk with number 0.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from dwd.base.units import KIB

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

NONCE_BYTES, TAG_BYTES, CHUNK_BYTES = 8, 16, 16 * KIB


def encrypt_stream(aead: AESGCM | ChaCha20Poly1305, nonce: bytes, plain: bytes) -> bytes:
    return b"".join(aead.encrypt(*chunk) for chunk in _split(aead, nonce, plain, CHUNK_BYTES))


def decrypt_stream(aead: AESGCM | ChaCha20Poly1305, nonce: bytes, stream: bytes) -> bytes:
    """Returns the plaintext. Raises InvalidTag if the stream is damaged, cut short or for another key."""
    return b"".join(aead.decrypt(*chunk) for chunk in _split(aead, nonce, stream, CHUNK_BYTES + TAG_BYTES))


def _split(
    aead: AESGCM | ChaCha20Poly1305, nonce: bytes, data: bytes, size: int
) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yields each chunk's nonce, content and associated data."""
    tag = aead.encrypt(nonce + bytes(4), b"", None)
    for number, start in enumerate(range(0, len(data) or 1, size), 1):
        mark = b"\x80" if start + size >= len(data) else b"\x00"
        yield nonce + number.to_bytes(4, "little"), data[start : start + size], mark + tag
