"""Encrypts (seals) blocks with AES-256-GCM in 64 KiB records, so that a range read decrypts only its own records.

    stream: record*              each has 64 KiB of ciphertext (less in the last) and a 16-byte tag
    nonce:  [8 position][4 record]                                                               big-endian
    AAD:    [1 format = 1][1 packing][8 position][4 block's plain bytes][4 block's bytes before sealing]

`position` is the block's offset within its object or part. Each object and each part has its own key, so no two records
under one key share a nonce. A record decrypts only at its original place, in a block of the original length. Swapped,
moved, missing and truncated records are therefore refused.

Invariant: a block is encrypted only once, because encrypting it again would reuse its nonces. Retries and repairs write
the same ciphertext, and a restarted upload gets a new key.
Source: NIST SP 800-38D, 8.2.1 (deterministic nonces). The AAD follows STREAM (Hoang, Reyhanitabar, Rogaway, Vizar
2015). For 5 TiB under one key, the birthday bound of the AES counter blocks stays at about 2^-51.
"""

import struct

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.runtime.files import Buffer

FORMAT = 1
RECORD_BYTES = 64 * KIB
TAG_BYTES = 16
SEALED_BYTES = RECORD_BYTES + TAG_BYTES

_NONCE = struct.Struct(">QI")
_AAD = struct.Struct(">BBQII")


def sealed_length(length: int) -> int:
    """Returns the encrypted size of `length` bytes."""
    return length + record_count(length) * TAG_BYTES


def record_count(length: int) -> int:
    return -(-length // RECORD_BYTES)


def unsealed_length(length: int) -> int:
    """Returns the size before encryption of an encrypted block. Raises Corrupt for an impossible `length`."""
    plain = length - -(-length // SEALED_BYTES) * TAG_BYTES
    if plain <= 0 or sealed_length(plain) != length:
        raise Corrupt("objects.record_damaged", f"an encrypted block of {length} bytes is truncated")
    return plain


@frozen
class RecordSeal:
    """Encrypts and decrypts one block with the key of its object or part.

    `plain_length` is the block's original size. `length` is its size after any compression and before encryption.
    """

    cipher: AESGCM
    packing: int
    position: int
    plain_length: int
    length: int

    def seal(self, pieces: list[Buffer]) -> bytearray:
        """Encrypts the concatenated `pieces` as the block's records."""
        data = memoryview(pieces[0] if len(pieces) == 1 else b"".join(pieces))
        sealed = bytearray(sealed_length(len(data)))
        out, aad = memoryview(sealed), self._build_aad()
        for record, start in enumerate(range(0, len(data), RECORD_BYTES)):
            plain = data[start : start + RECORD_BYTES]
            offset = record * SEALED_BYTES
            self.cipher.encrypt_into(
                self._build_nonce(record), plain, aad, out[offset : offset + len(plain) + TAG_BYTES]
            )
        return sealed

    def encrypted_range(self, start: int, end: int) -> tuple[int, int]:
        """Returns the encrypted range whose records contain the non-empty range [start, end)."""
        first, last = start // RECORD_BYTES * SEALED_BYTES, record_count(end) * SEALED_BYTES
        return first, min(last, sealed_length(self.length))

    def open(self, sealed: Buffer, start: int, end: int) -> memoryview:
        """Decrypts the records that `encrypted_range` selected, and returns the bytes [start, end). Raises Corrupt."""
        first = start // RECORD_BYTES
        base = first * RECORD_BYTES
        plain_end = min(record_count(end) * RECORD_BYTES, self.length)
        view, plain = memoryview(sealed), bytearray(plain_end - base)
        if len(view) != sealed_length(plain_end) - sealed_length(base):
            raise Corrupt("objects.record_damaged", "the records of a block have the wrong length")
        out, aad = memoryview(plain), self._build_aad()
        for number, offset in enumerate(range(0, len(view), SEALED_BYTES)):
            record = view[offset : offset + SEALED_BYTES]
            plain_offset = number * RECORD_BYTES
            try:
                self.cipher.decrypt_into(
                    self._build_nonce(first + number),
                    record,
                    aad,
                    out[plain_offset : plain_offset + len(record) - TAG_BYTES],
                )
            except InvalidTag as error:
                raise Corrupt(
                    "objects.record_damaged", "a record is corrupt, or belongs to a different position or key"
                ) from error
        return out[start - base : end - base]

    def _build_nonce(self, record: int) -> bytes:
        return _NONCE.pack(self.position, record)

    def _build_aad(self) -> bytes:
        return _AAD.pack(FORMAT, self.packing, self.position, self.plain_length, self.length)
