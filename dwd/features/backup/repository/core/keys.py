"""Encrypts and signs repository files with keys derived from the repository's secret.

A box is one encrypted value, and its context is the associated data of AES-GCM. A file is either sealed (compressed and
encrypted) or signed:

    box     salt[16] | AES-256-GCM(HMAC(sealing key, salt), nonce 0, context) | tag[16]
    sealed  "DWDB" | format u16 | box of one zstd frame, with the path as context
    signed  "DWDB" | format u16 | body | Ed25519 signature[64] of (path, 0x00, all bytes before it)

Hazard: a salt must be random. Two boxes with the same salt would share key and nonce.
"""

import hashlib
import hmac
import re

import zstandard
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.signatures import is_valid_signature
from dwd.features.backup.repository.core.damage import make_damaged_error, make_too_new_error

FORMAT = 2
MAGIC = b"DWDB"
HEAD = MAGIC + (1).to_bytes(2)
HEAD_2 = MAGIC + (2).to_bytes(2)
"""The start of the files that a reader of format 1 must refuse."""
KEY_BYTES = 32
SALT_BYTES = 16
TAG_BYTES = 16
SIGNATURE_BYTES = 64
_NONCE = bytes(12)
_FORMAT_2_PATH = re.compile(r"index/.*|(trees|pages|packs)/[0-9a-f]{40}\.[a-z]+")


class RepositoryKey:
    """Encrypts, names and signs files with keys derived from one secret. Failed decryption raises Corrupt."""

    def __init__(self, secret: bytes) -> None:
        self.secret = secret
        self._sealing = hmac.digest(secret, b"dwd backup sealing", "sha256")
        self._naming = hmac.digest(secret, b"dwd backup naming", "sha256")
        self._signing = Ed25519PrivateKey.from_private_bytes(hmac.digest(secret, b"dwd backup signing", "sha256"))
        self.public = self._signing.public_key().public_bytes_raw()

    def name_of(self, plain: bytes) -> str:
        """Returns a keyed digest, which reveals nothing about the bytes without the key."""
        return hmac.digest(self._naming, plain, "sha256")[:20].hex()

    def encrypt(self, plain: bytes, *, context: bytes, salt: bytes) -> bytes:
        return salt + self._cipher(salt).encrypt(_NONCE, plain, context)

    def decrypt(self, path: str, box: bytes | memoryview, *, context: bytes) -> bytes:
        try:
            return self._cipher(bytes(box[:SALT_BYTES])).decrypt(_NONCE, memoryview(box)[SALT_BYTES:], context)
        except InvalidTag:
            raise make_damaged_error(path) from None

    def encrypt_body(self, digest: bytes, nonce: bytes, plain: bytes) -> bytes:
        """Encrypts with a key that derives from a version's digest. The result does not contain that digest."""
        return self._cipher(digest).encrypt(nonce, plain, None)

    def decrypt_body(self, path: str, digest: bytes, nonce: bytes, box: memoryview) -> bytes:
        try:
            return self._cipher(digest).decrypt(nonce, box, None)
        except InvalidTag:
            raise make_damaged_error(path) from None

    def seal(self, path: str, plain: bytes, salt: bytes) -> bytes:
        return _get_head(path) + self.encrypt(zstandard.compress(plain, 1), context=path.encode(), salt=salt)

    def unseal(self, path: str, stored: bytes) -> bytes:
        # nosemgrep: unbounded-read - the box is authenticated first, so this key made the frame
        return zstandard.decompress(self.decrypt(path, strip_file_header(path, stored), context=path.encode()))

    def sign(self, path: str, stored: bytes) -> bytes:
        """Returns the bytes with their signature appended."""
        return stored + self._signing.sign(path.encode() + b"\0" + stored)

    def _cipher(self, salt: bytes) -> AESGCM:
        return AESGCM(hmac.digest(self._sealing, salt, "sha256"))


def verify_signed_file(public: bytes, path: str, stored: bytes) -> bytes:
    """Returns a signed file without its signature. Raises Corrupt, VersionRefused."""
    _ = strip_file_header(path, stored)
    signed, signature = stored[:-SIGNATURE_BYTES], stored[-SIGNATURE_BYTES:]
    if not is_valid_signature(public, signature, path.encode() + b"\0" + signed):
        raise make_damaged_error(path, "is not signed with the repository's key")
    return signed


def strip_file_header(path: str, stored: bytes) -> memoryview:
    """Checks a file's magic number and format version, and returns the bytes after them.

    Raises Corrupt or VersionRefused.
    """
    head = _get_head(path)
    if stored.startswith((head, HEAD_2) if path.startswith("config/") else head):
        return memoryview(stored)[len(HEAD) :]
    version = int.from_bytes(stored[len(MAGIC) : len(HEAD)])
    raise (
        make_too_new_error(path, version) if stored.startswith(MAGIC) and version > FORMAT else make_damaged_error(path)
    )


def fingerprint_of(public: bytes) -> str:
    """Returns the 32 hex digits by which people recognize a repository."""
    return hashlib.sha256(public).hexdigest()[:32]


def _get_head(path: str) -> bytes:
    return HEAD_2 if _FORMAT_2_PATH.fullmatch(path) else HEAD
