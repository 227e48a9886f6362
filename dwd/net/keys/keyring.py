"""Encrypts data at rest with the versioned keys of the cluster or of a bucket.

The cluster keyring protects S3 secrets, the CA's key and bucket keys. A keyring is serialized as:

    keyring: [1 format = 1][4 active version][2 count] then count x [4 version][32 key]      big-endian

An encrypted value is called a box (see boxes.py). It is AES-256-GCM ciphertext under a subkey, which is
HKDF-SHA256(key, salt, purpose). Different processes and purposes therefore have independent subkeys.

The caller also passes a `context`, which says what the value is and where it is stored. The context is authenticated,
but is not part of the box. A box that is moved to another database row therefore cannot be decrypted.

Invariants:
* Nonces are 96 random bits, and one subkey encrypts at most 2^30 boxes before a new salt is drawn. The chance that a
  subkey repeats a nonce thus stays under 2^-37 (NIST SP 800-38D, 8.3 allows 2^32 boxes).
* Salts are 128 random bits. In practice, the cluster key itself can therefore encrypt any number of boxes.
* An old key version stays in the keyring until no box needs it for decryption (dwd.meta.core.control.keys).

Source: NIST SP 800-38D; RFC 5869; the salted-subkey idea is that of XAES-256-GCM and of the AWS Encryption SDK.
"""

import os
import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from dwd.base.crypto_policy import SYMMETRIC_KEY_BYTES
from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.base.frozen import frozen
from dwd.net.keys.boxes import FORMAT, HEADER, NONCE_BYTES, OVERHEAD_BYTES, SALT_BYTES
from dwd.net.keys.node_encryption import NodeKeyPair, decrypt_box, encrypt_for

KEY_BYTES = SYMMETRIC_KEY_BYTES
SEALS_PER_SALT_MAX = 1 << 30
SUBKEYS_CACHED_MAX = 1024
VERSIONS_MAX = 1000
DEFAULT_PURPOSE = "general"
NODE_CONTEXT = b"cluster keyring"
"""The associated data that is used when the keyring is encrypted for a node."""

_RING = struct.Struct(">BIH")
_RING_KEY = struct.Struct(f">I{KEY_BYTES}s")


@frozen(kw_only=False)
class _Keys:
    of_version: Mapping[int, bytes] = field(repr=False)
    active: int


@dataclass(slots=True)
class _Shared:
    """The state that a keyring shares with the views that `for_purpose` returns.

    `keys` is replaced atomically, for thread safety.
    """

    keys: _Keys
    refresh: Callable[[], None] | None = None


@dataclass(slots=True, kw_only=True)
class _Sealing:
    """The current encryption subkey, and how often it has been used."""

    keys: _Keys = field(repr=False)
    header: bytes
    cipher: AESGCM
    count: int = 0


def _validate_keys(keys: Mapping[int, bytes], active: int) -> _Keys:
    if active not in keys:
        raise InvalidArgument("security.bad_keyring", f"the keyring has no key for its active version {active}")
    if len(keys) > VERSIONS_MAX or any(len(key) != KEY_BYTES for key in keys.values()):
        raise InvalidArgument(
            "security.bad_keyring", f"a keyring must contain at most {VERSIONS_MAX} keys of 32 bytes each"
        )
    return _Keys(dict(keys), active)


class Keyring:
    """A set of versioned keys, of which the active one encrypts. It is thread-safe and never prints a key.

    `for_purpose` returns a view with its own subkeys, which sees later calls of `replace_keys`. Reuse views, because
    their caches make encryption fast.
    """

    def __init__(self, keys: Mapping[int, bytes], *, active: int, purpose: str = DEFAULT_PURPOSE) -> None:
        self._shared = _Shared(_validate_keys(keys, active))
        self._purpose = purpose
        self._opening: dict[bytes, AESGCM] = {}
        self._sealing: _Sealing | None = None

    def __repr__(self) -> str:
        return f"Keyring(active={self.active_version}, versions={self.versions}, purpose={self._purpose!r})"

    @property
    def active_version(self) -> int:
        return self._shared.keys.active

    @property
    def versions(self) -> tuple[int, ...]:
        """The key versions in ascending order."""
        return tuple(sorted(self._shared.keys.of_version))

    def for_purpose(self, purpose: str) -> Keyring:
        """Returns a view of the same keys. Data that it encrypts can be decrypted only with the same purpose."""
        view = Keyring.__new__(Keyring)
        view._shared, view._purpose, view._opening, view._sealing = self._shared, purpose, {}, None  # noqa: SLF001
        return view

    def with_new_key(self) -> Keyring:
        """Returns a copy with a new active key added."""
        keys = self._shared.keys
        newest = max(keys.of_version) + 1
        return Keyring({**keys.of_version, newest: os.urandom(KEY_BYTES)}, active=newest, purpose=self._purpose)

    def without_old_keys(self) -> Keyring:
        """Returns a copy that contains only the active key."""
        keys = self._shared.keys
        return Keyring({keys.active: keys.of_version[keys.active]}, active=keys.active, purpose=self._purpose)

    def replace_keys(self, other: Keyring) -> None:
        """Replaces the keys of this keyring and all its views with those of `other`."""
        self._shared.keys = other._shared.keys

    def set_refresh_callback(self, refresh: Callable[[], None]) -> None:
        """Sets a callback that can load a newer keyring before a key is reported missing."""
        self._shared.refresh = refresh

    def refresh(self) -> None:
        """Loads the newest keys through the `set_refresh_callback` callback, if one is set."""
        if self._shared.refresh is not None:
            self._shared.refresh()

    def has_same_keys_as(self, other: Keyring) -> bool:
        """Returns whether both keyrings have the same keys and the same active version."""
        return self._shared.keys == other._shared.keys

    def seal(self, plaintext: bytes | bytearray | memoryview, *, context: bytes) -> bytes:
        """Encrypts `plaintext`. Decryption requires the same context."""
        keys, sealing = self._shared.keys, self._sealing
        if sealing is None or sealing.keys is not keys or sealing.count >= SEALS_PER_SALT_MAX:
            sealing = self._sealing = self._create_subkey(keys)
        sealing.count += 1
        nonce = os.urandom(NONCE_BYTES)
        return b"".join((sealing.header, nonce, sealing.cipher.encrypt(nonce, plaintext, context)))

    def open(self, box: bytes | memoryview, *, context: bytes) -> bytes:
        """Decrypts a ciphertext (box) that `seal` produced.

        Raises Corrupt if it is damaged or has another context or purpose. Raises VersionRefused for an unknown key or
        format.
        """
        if len(box) < OVERHEAD_BYTES:
            raise Corrupt("security.box_damaged", f"encrypted data of {len(box)} bytes is too short")
        header = bytes(box[: HEADER.size])
        cipher = self._opening.get(header)
        if cipher is None:
            cipher = self._load_decryption_cipher(header)
        view = memoryview(box)
        nonce = view[HEADER.size : HEADER.size + NONCE_BYTES]
        try:
            return cipher.decrypt(nonce, view[HEADER.size + NONCE_BYTES :], context)
        except InvalidTag as error:
            raise Corrupt(
                "security.box_damaged", "the encrypted data is corrupt, or was encrypted for another context"
            ) from error

    def encode(self) -> bytes:
        """Serializes all keys in plaintext. The result may be used only as input to encryption for a node."""
        keys = self._shared.keys
        rows = [_RING_KEY.pack(version, key) for version, key in sorted(keys.of_version.items())]
        return _RING.pack(FORMAT, keys.active, len(rows)) + b"".join(rows)

    def _create_subkey(self, keys: _Keys) -> _Sealing:
        salt = os.urandom(SALT_BYTES)
        header = HEADER.pack(FORMAT, keys.active, salt)
        cipher = self._derive_subkey(keys.of_version[keys.active], salt)
        self._cache_cipher(header, cipher)
        return _Sealing(keys=keys, header=header, cipher=cipher)

    def _load_decryption_cipher(self, header: bytes) -> AESGCM:
        form, version, salt = HEADER.unpack(header)
        if form != FORMAT:
            raise VersionRefused("security.box_format", f"the encrypted data has unknown format {form}")
        key = self._shared.keys.of_version.get(version)
        if key is None:
            self.refresh()
            key = self._shared.keys.of_version.get(version)
        if key is None:
            raise VersionRefused(
                "security.key_missing",
                f"the data is encrypted with key version {version}, which this node does not have",
            )
        cipher = self._derive_subkey(key, salt)
        self._cache_cipher(header, cipher)
        return cipher

    def _cache_cipher(self, header: bytes, cipher: AESGCM) -> None:
        if len(self._opening) >= SUBKEYS_CACHED_MAX:
            self._opening.clear()
        self._opening[header] = cipher

    def _derive_subkey(self, key: bytes, salt: bytes) -> AESGCM:
        info = b"dwd keyring 1\0" + self._purpose.encode()
        derived = HKDF(algorithm=hashes.SHA256(), length=KEY_BYTES, salt=salt, info=info)
        return AESGCM(derived.derive(key))


def new_keyring() -> Keyring:
    """Creates a keyring with one random key, as version 1."""
    return Keyring({1: os.urandom(KEY_BYTES)}, active=1)


def decode_keyring(content: bytes) -> Keyring:
    """The inverse of `Keyring.encode`. Raises Corrupt, or VersionRefused for a later format."""
    if len(content) < _RING.size:
        raise Corrupt("security.bad_keyring", "the keyring is truncated")
    form, active, count = _RING.unpack_from(content)
    if form != FORMAT:
        raise VersionRefused("security.keyring_format", f"the keyring has unknown format {form}")
    if len(content) != _RING.size + count * _RING_KEY.size:
        raise Corrupt("security.bad_keyring", "the keyring's length does not match its key count")
    keys: dict[int, bytes] = dict(_RING_KEY.iter_unpack(content[_RING.size :]))
    try:
        return Keyring(keys, active=active)
    except InvalidArgument as error:
        raise Corrupt("security.bad_keyring", error.message) from error


def encrypt_keyring(ring: Keyring, public_key: bytes) -> bytes:
    """Encrypts the keyring so that only the node with the private key for `public_key` can decrypt it."""
    return encrypt_for(public_key, ring.encode(), context=NODE_CONTEXT)


def decrypt_keyring(key: NodeKeyPair, box: bytes) -> Keyring:
    """The inverse of `encrypt_keyring`. Raises Corrupt, VersionRefused."""
    return decode_keyring(decrypt_box(key, box, context=NODE_CONTEXT))
