"""Implements the key hierarchy below the cluster keyring: bucket, named, customer, data and stream keys.

* The cluster keyring encrypts bucket keys (SSE-S3) and named keys (SSE-KMS). A customer's key (SSE-C) is never stored.
* Each encrypted object or upload has a data key of 32 random bytes. A bucket key, a named key or a customer's key wraps
  (encrypts) it.
* The object's data is encrypted with a stream key, which is HMAC-SHA256(data key, label || salt). Each part of a
  multipart upload has 16 random bytes of salt. An object that is put whole has no salt.
* A bucket key also encrypts inline data, which is the data of small objects that is stored in the metadata. Each block
  in a remote tier is encrypted with its own key, derived from the bucket key.

An object's metadata stores the wrapped data key in an envelope. A box is a ciphertext that `Keyring` produces.

    envelope: [1 format = 1][1 scheme][1 packing of inline bytes][1 length][name of the named key][box of the data key]

The box is bound to the object's bucket and name. A copy inside the bucket therefore wraps the same data key again for
its new name, and can then share the source's blocks.

Invariants: no key appears in a repr or an error. A bucket's key is destroyed with the bucket. With continuous backups,
it is destroyed only once they have archived the bucket's last changes.
Source: RFC 2104, RFC 5869; the hierarchy is that of SSE-S3 with S3 bucket keys.
"""

import hmac
import os
from dataclasses import field
from enum import IntEnum

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.net.keys.keyring import KEY_BYTES, Keyring

FORMAT = 1
OPENED_KEYS_MAX = 10_000
STREAM_SALT_BYTES = 16
BUCKET_PURPOSE = "bucket keys"
NAMED_PURPOSE = "named keys"
"""The `Keyring.for_purpose` labels used with the cluster keyring."""
INLINE_PURPOSE = "inline objects"
WRAP_PURPOSE = "data keys"
"""The `Keyring.for_purpose` labels used with a bucket key, a named key or a customer key."""

_HEAD_BYTES = 4
_STREAM_LABEL = b"dwd stream 1\0"
_DEPOT_LABEL = b"dwd depot 1\0"


class Scheme(IntEnum):
    """The kind of key that wraps an object's data key."""

    NONE = 0
    BUCKET = 1
    NAMED = 2
    CUSTOMER = 3


@frozen
class KeyEnvelope:
    """The encryption details that are stored in an object's metadata.

    `box` holds the wrapped data key. It is empty for inline data that is encrypted directly with the bucket's key.
    """

    scheme: Scheme = Scheme.NONE
    inline_packing: int = 0
    name: str = ""
    box: bytes = field(default=b"", repr=False)


UNSEALED = KeyEnvelope()


def encode_key_envelope(sealing: KeyEnvelope) -> bytes:
    """Serializes the envelope. The result is empty for unencrypted data."""
    if sealing == UNSEALED:
        return b""
    name = sealing.name.encode()
    return bytes([FORMAT, sealing.scheme, sealing.inline_packing, len(name)]) + name + sealing.box


def decode_key_envelope(encoded: bytes) -> KeyEnvelope:
    """Parses an envelope. Raises Corrupt, or VersionRefused for a newer format or scheme."""
    if not encoded:
        return UNSEALED
    if encoded[0] != FORMAT:
        raise VersionRefused("security.sealing_format", f"the object has unknown encryption format {encoded[0]}")
    if len(encoded) < _HEAD_BYTES or len(encoded) < _HEAD_BYTES + encoded[3]:
        raise Corrupt("security.sealing_damaged", "the object's encryption metadata is truncated")
    if encoded[1] not in set(Scheme):
        raise VersionRefused("security.sealing_scheme", f"the object has unknown encryption scheme {encoded[1]}")
    ends = _HEAD_BYTES + encoded[3]
    return KeyEnvelope(
        scheme=Scheme(encoded[1]),
        inline_packing=encoded[2],
        name=encoded[_HEAD_BYTES:ends].decode(errors="replace"),
        box=encoded[ends:],
    )


class WrappingKey:
    """A decrypted bucket, named or customer key, which wraps data keys. A bucket key also encrypts inline data."""

    def __init__(self, key: bytes) -> None:
        ring = Keyring({1: key}, active=1)
        self._wrap = ring.for_purpose(WRAP_PURPOSE)
        self.inline = ring.for_purpose(INLINE_PURPOSE)
        self._depots = hmac.digest(key, _DEPOT_LABEL, "sha256")

    def wrap(self, data_key: bytes, owner: bytes) -> bytes:
        return self._wrap.seal(data_key, context=owner)

    def unwrap(self, box: bytes, owner: bytes) -> bytes:
        """Decrypts a data key. Raises Corrupt if it is damaged, has another owner, or was wrapped by another key."""
        return self._wrap.open(box, context=owner)

    def block_cipher(self, block: bytes) -> AESGCM:
        """Returns the cipher of a block in a remote tier. Block ids are never reused, so neither are keys."""
        return AESGCM(hmac.digest(self._depots, block, "sha256"))


def new_key() -> bytes:
    return os.urandom(KEY_BYTES)


def new_stream_salt() -> bytes:
    return os.urandom(STREAM_SALT_BYTES)


def stream_cipher(data_key: bytes, salt: bytes) -> AESGCM:
    """Returns the cipher for the records of an object, or of one of its parts."""
    return AESGCM(hmac.digest(data_key, _STREAM_LABEL + salt, "sha256"))


def new_named_key(ring: Keyring, name: str) -> bytes:
    """Generates a named key and returns it encrypted with the cluster keyring `ring`."""
    return ring.for_purpose(NAMED_PURPOSE).seal(new_key(), context=name.encode())


class OpenedKeys:
    """Caches decrypted bucket keys or named keys until their ciphertext changes."""

    def __init__(self, ring: Keyring, *, purpose: str) -> None:
        """`ring` is the cluster keyring."""
        self._ring = ring.for_purpose(purpose)
        self._opened: dict[str, tuple[bytes, WrappingKey]] = {}

    def encrypt_key(self, name: str, key: bytes) -> bytes:
        """Encrypts the key for storage under this name."""
        return self._ring.seal(key, context=name.encode())

    def open(self, name: str, box: bytes) -> WrappingKey:
        """Decrypts a key. Raises Corrupt, or VersionRefused security.key_missing if this node's keyring is outdated."""
        known = self._opened.get(name)
        if known is not None and known[0] == box:
            return known[1]
        opened = WrappingKey(self._ring.open(box, context=name.encode()))
        if len(self._opened) >= OPENED_KEYS_MAX:
            self._opened.clear()
        self._opened[name] = (box, opened)
        return opened
