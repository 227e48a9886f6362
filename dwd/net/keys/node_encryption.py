"""Encrypts data with one node's public key, so that only that node can decrypt it.

One use is to send a node the cluster's keyring. The encrypted value is called a box:

    box: [1 format = 1][32 ephemeral X25519 public key][ciphertext][16 tag]

The AES-256-GCM key is HKDF-SHA256(shared secret, salt = ephemeral || recipient, info = label || context). It is used
once, so its nonce is all zeros. `context` names the box's purpose and owner, and must be the same for decryption.
Source: RFC 7748, RFC 5869; the construction is that of ECIES (SEC 1, 5.1).
"""

from dataclasses import field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.base.frozen import frozen

FORMAT = 1
KEY_BYTES = 32
TAG_BYTES = 16
HEADER_BYTES = 1 + KEY_BYTES

_LABEL = b"dwd sealed box 1\0"
_NONCE = bytes(12)


@frozen
class NodeKeyPair:
    """A node's X25519 pair, 32 raw bytes each."""

    private: bytes = field(repr=False)
    public: bytes


def new_key_pair() -> NodeKeyPair:
    return key_pair_of(X25519PrivateKey.generate().private_bytes_raw())


def key_pair_of(private: bytes) -> NodeKeyPair:
    """Returns the key pair of a stored private key. Raises Corrupt unless it has 32 bytes."""
    if len(private) != KEY_BYTES:
        raise Corrupt("security.bad_key", f"an encryption key must have {KEY_BYTES} bytes, not {len(private)}")
    public = X25519PrivateKey.from_private_bytes(private).public_key().public_bytes_raw()
    return NodeKeyPair(private=private, public=public)


def encrypt_for(public_key: bytes, plaintext: bytes, *, context: bytes = b"") -> bytes:
    """Encrypts `plaintext` for the holder of the matching private key. Raises InvalidArgument for a bad key."""
    ephemeral = X25519PrivateKey.generate()
    try:
        shared = ephemeral.exchange(X25519PublicKey.from_public_bytes(public_key))
    except ValueError as error:
        raise InvalidArgument("security.bad_key", "invalid public encryption key") from error
    sender_key = ephemeral.public_key().public_bytes_raw()
    header = bytes([FORMAT]) + sender_key
    return header + AESGCM(_derive_key(shared, sender_key, public_key, context)).encrypt(_NONCE, plaintext, header)


def decrypt_box(key: NodeKeyPair, box: bytes, *, context: bytes = b"") -> bytes:
    """Returns the plaintext. Raises Corrupt if the box is damaged, or is for another key or context."""
    if len(box) < HEADER_BYTES + TAG_BYTES:
        raise Corrupt("security.box_damaged", f"encrypted data of {len(box)} bytes is too short")
    if box[0] != FORMAT:
        raise VersionRefused("security.box_format", f"the encrypted data has unknown format {box[0]}")
    header = box[:HEADER_BYTES]
    ephemeral = header[1:]
    try:
        shared = X25519PrivateKey.from_private_bytes(key.private).exchange(X25519PublicKey.from_public_bytes(ephemeral))
        derived = _derive_key(shared, ephemeral, key.public, context)
        return AESGCM(derived).decrypt(_NONCE, box[HEADER_BYTES:], header)
    except (InvalidTag, ValueError) as error:
        raise Corrupt(
            "security.box_damaged", "the encrypted data is corrupt, or was encrypted for another key"
        ) from error


def _derive_key(shared: bytes, ephemeral: bytes, recipient: bytes, context: bytes) -> bytes:
    return HKDF(algorithm=hashes.SHA256(), length=KEY_BYTES, salt=ephemeral + recipient, info=_LABEL + context).derive(
        shared
    )
