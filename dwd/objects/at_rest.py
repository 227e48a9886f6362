"""Chooses the encryption keys and compression for storing an object, and recovers them for reading it.

An object's metadata holds its wrapped data key in an envelope. The code calls the encoded envelope a `sealing`. Packing
means compressing and encrypting.

Invariant: each data key is generated for exactly one object or upload.
Invariant: once a request to enable a bucket's encryption is acknowledged, every new object is encrypted. A PUT that
began under the old setting is refused.
"""

from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Protocol

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.errors import Corrupt, InvalidArgument, NotFound, PermissionDenied, Unavailable, VersionRefused
from dwd.meta.core.control import rows
from dwd.meta.core.control.rows import BucketRow
from dwd.net.keys.data_keys import (
    BUCKET_PURPOSE,
    NAMED_PURPOSE,
    KeyEnvelope,
    OpenedKeys,
    Scheme,
    WrappingKey,
    decode_key_envelope,
    encode_key_envelope,
    new_key,
    stream_cipher,
)
from dwd.net.keys.keyring import KEY_BYTES, Keyring
from dwd.net.keys.vault import KMS_UNAVAILABLE, VaultKeys, is_in_vault
from dwd.objects.core.packing import SEALED, PackedBlock, Packer, is_already_compressed
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.runtime.files import Buffer

CIPHERS_MAX = 64
"""The most ciphers that are cached while one object is read. Each part of a multipart object has its own."""

_SCHEMES = {
    EncryptionMode.NONE: Scheme.NONE,
    EncryptionMode.CLUSTER: Scheme.BUCKET,
    EncryptionMode.NAMED_KEY: Scheme.NAMED,
    EncryptionMode.CUSTOMER_KEY: Scheme.CUSTOMER,
}
_MODES = {scheme: mode for mode, scheme in _SCHEMES.items()}
_OF_BUCKETS = {
    rows.Encryption.OFF: EncryptionMode.NONE,
    rows.Encryption.ON: EncryptionMode.CLUSTER,
    rows.Encryption.NAMED_KEY: EncryptionMode.NAMED_KEY,
}
_FOR_BUCKETS = {mode: setting for setting, mode in _OF_BUCKETS.items()}


class NamedKeys(Protocol):
    """Looks up named keys, the encryption keys that SSE-KMS requests select, in the local copy of the cluster state."""

    def named_key(self, name: str) -> rows.NamedKeyRow | None: ...


class ObjectKeys:
    """Provides the key encryption keys that wrap data keys: each bucket's own key, and the named keys of SSE-KMS."""

    def __init__(self, keyring: Keyring, named: NamedKeys, vault: VaultKeys | None = None) -> None:
        """Uses the cluster's `keyring` to decrypt stored keys. Without `vault`, keys in Vault are unavailable."""
        self.vault = vault
        self._buckets = OpenedKeys(keyring, purpose=BUCKET_PURPOSE)
        self._named_keys = OpenedKeys(keyring, purpose=NAMED_PURPOSE)
        self._named = named
        self.keyring = keyring

    def new_bucket_key(self, bucket: str) -> bytes:
        """Generates a bucket key, and returns it encrypted for storage in the bucket's row."""
        return self._buckets.encrypt_key(bucket, new_key())

    def bucket(self, row: BucketRow) -> WrappingKey:
        """Decrypts and returns the bucket's key encryption key.

        Raises Corrupt, or Unavailable if this node has not yet received the keyring that decrypts it.
        """
        try:
            return self._buckets.open(row.name, row.sealed_key)
        except VersionRefused as error:
            raise stale_keyring_error() from error

    def named_key(self, name: str) -> WrappingKey:
        """Decrypts and returns a named key.

        If the key is in Vault and not cached, this raises Unavailable. Call `prefetch_named_key` first where possible.

        Raises NotFound objects.no_such_named_key, PermissionDenied objects.named_key_disabled, or the errors of
        `bucket`.
        """
        row = self._named.named_key(name)
        if row is None:
            raise NotFound(
                "objects.no_such_named_key",
                f"named key {name[:64]!r} not found",
                hint="run `dwctl keyring list` to list named keys",
            )
        if row.standing is not rows.Standing.ENABLED:
            raise PermissionDenied("objects.named_key_disabled", f"named key {name} is disabled")
        try:
            if not is_in_vault(row.sealed_key):
                return self._named_keys.open(name, row.sealed_key)
            if self.vault is None:
                raise Unavailable(KMS_UNAVAILABLE, f"named key {name} is in Vault")
            return self.vault.get(name, row.sealed_key)
        except VersionRefused as error:
            raise stale_keyring_error() from error

    async def prefetch_named_key(self, name: str) -> None:
        """Fetches a named key from Vault into the cache, if needed.

        Failures are not raised here, but by the following call to `named_key`.
        """
        row = self._named.named_key(name) if name else None
        if self.vault and row and row.standing is rows.Standing.ENABLED and is_in_vault(row.sealed_key):
            with suppress(VersionRefused):
                await self.vault.load(name, row.sealed_key)


def stale_keyring_error() -> Unavailable:
    return Unavailable(
        "objects.keyring_behind", "this node has not received the latest keys yet", hint="retry in a few seconds"
    )


@lru_cache(maxsize=256)
def _intern_encryption(mode: EncryptionMode, named_key: str) -> Encryption:
    return Encryption(mode=mode, named_key=named_key)


def encryption_of(at_rest: rows.AtRest) -> Encryption:
    """Converts a bucket's stored setting to the `Encryption` that gateways use."""
    return _intern_encryption(_OF_BUCKETS[at_rest.encryption], at_rest.named_key)


def bucket_encryption(row: BucketRow) -> Encryption:
    """Returns the bucket's default encryption."""
    return encryption_of(row.at_rest)


def build_at_rest(compression: int, encryption: Encryption) -> rows.AtRest:
    """Converts a bucket's compression and encryption settings to the form that is stored in the bucket's record.

    Raises InvalidArgument for customer-provided keys.
    """
    setting = _FOR_BUCKETS.get(encryption.mode)
    if setting is None:
        raise InvalidArgument(
            "objects.bucket_encryption", "customer-provided keys cannot be a bucket's default encryption"
        )
    return rows.AtRest(compression=compression, encryption=setting, named_key=encryption.named_key)


def object_encryption(sealing: bytes) -> Encryption:
    """Returns the encryption recorded in an object's key envelope. Raises VersionRefused or Corrupt."""
    if not sealing:
        return NOT_ENCRYPTED
    envelope = decode_key_envelope(sealing)
    return Encryption(mode=_MODES[envelope.scheme], named_key=envelope.name)


def encryption_context(bucket: str, key: str) -> bytes:
    """Returns the encryption context that binds inline data and data keys to the object's name."""
    return bucket.encode() + b"\0" + key.encode()


@dataclass(slots=True, kw_only=True)
class Protection:
    """Settings for compressing and encrypting one object or upload. The data key is generated on first use."""

    keys: ObjectKeys = field(repr=False)
    row: BucketRow
    key: str
    scheme: Scheme
    level: int
    name: str = ""
    asked: bool = False
    """Whether the request chose the encryption, instead of using the bucket's default."""
    wrapping: WrappingKey | None = field(default=None, repr=False)
    _data_key: bytes = field(default=b"", repr=False)

    def packer(self, salt: bytes = b"") -> Packer | None:
        """Returns the `Packer` that compresses and encrypts blocks, or None if they are stored unchanged."""
        if self.scheme is Scheme.NONE:
            return Packer(level=self.level, cipher=None) if self.level else None
        return Packer(level=self.level, cipher=stream_cipher(self._ensure_data_key(), salt))

    def seal_inline(self, plain: Buffer) -> tuple[bytes, bytes]:
        """Returns the encrypted data and key envelope of an object that is stored inline in the metadata."""
        packing, data = 0, plain
        own_key = self.scheme in {Scheme.NAMED, Scheme.CUSTOMER}
        if len(plain) and (self.level or own_key):
            packer = Packer(level=self.level, cipher=stream_cipher(self._ensure_data_key(), b"") if own_key else None)
            packed = packer.pack(plain, 0)
            packing, data = packed.packing, packed.data
        sealed = self.keys.bucket(self.row).inline.seal(data, context=encryption_context(self.row.name, self.key))
        return sealed, self._build_envelope(packing, self._ensure_data_key() if own_key else b"")

    def seal(self, inline: Buffer | None) -> tuple[bytes | None, bytes]:
        """Returns an object's encrypted inline data and its key envelope.

        For an object stored in blocks, `inline` and the returned data are None.
        """
        return (None, self.build_key_envelope()) if inline is None else self.seal_inline(inline)

    def build_key_envelope(self) -> bytes:
        """Returns the key envelope for an upload, or for an object stored in blocks."""
        return self._build_envelope(0, b"" if self.scheme is Scheme.NONE else self._ensure_data_key())

    def require_current(self, now: BucketRow) -> BucketRow:
        """Checks that these settings are still valid for `now`, the bucket's current row, and returns that row.

        Raises Unavailable if the bucket was recreated or its content rules changed. Also raises it if these settings
        use the bucket's default encryption, and the default's mode changed.
        """
        changed = now.at_rest.encryption is not self.row.at_rest.encryption and not self.asked
        if changed or (now.created, now.rules) != (self.row.created, self.row.rules):
            raise Unavailable(
                "objects.bucket_changing", f"bucket {now.name} was modified concurrently", hint="try again"
            )
        return now

    def encryption(self) -> Encryption:
        return _intern_encryption(_MODES[self.scheme], self.name)

    def _ensure_data_key(self) -> bytes:
        self._data_key = self._data_key or new_key()
        return self._data_key

    def _build_envelope(self, packing: int, data_key: bytes) -> bytes:
        if self.scheme is Scheme.NONE and not (packing or data_key or self.name):
            return b""
        box = b""
        if data_key:
            wrapping = self.wrapping or self.keys.bucket(self.row)
            box = wrapping.wrap(data_key, encryption_context(self.row.name, self.key))
        return encode_key_envelope(KeyEnvelope(scheme=self.scheme, inline_packing=packing, name=self.name, box=box))


def choose_protection(
    keys: ObjectKeys, row: BucketRow, key: str, wanted: Encryption | None, headers: ObjectHeaders
) -> Protection:
    """Returns the settings for a new object, using the requested encryption or else the bucket's default.

    Raises NotFound objects.no_such_named_key.
    """
    chosen = bucket_encryption(row) if wanted is None else wanted
    wrapping = None
    if chosen.mode is EncryptionMode.CUSTOMER_KEY:
        wrapping = make_customer_wrapping_key(chosen.customer_key)
    elif chosen.mode is EncryptionMode.NAMED_KEY:
        if not chosen.named_key:
            chosen = replace(chosen, named_key=row.at_rest.named_key)
        if not chosen.named_key:
            raise InvalidArgument("objects.named_key_needed", "aws:kms requires a named key of this cluster.")
        wrapping = keys.named_key(chosen.named_key)
    return Protection(
        keys=keys,
        row=row,
        key=key,
        scheme=_SCHEMES[chosen.mode],
        level=choose_compression_level(row, headers),
        name=chosen.named_key,
        asked=wanted is not None,
        wrapping=wrapping,
    )


def choose_compression_level(row: BucketRow, headers: ObjectHeaders) -> int:
    """Returns the object's compression level, or 0 if its headers show that it is already compressed."""
    packed = is_already_compressed(headers.content_type, headers.system.get("content-encoding", ""))
    return 0 if packed else row.at_rest.compression


def make_customer_wrapping_key(key: bytes) -> WrappingKey:
    """Returns the wrapping key for an SSE-C key. Raises InvalidArgument if its length is wrong."""
    if len(key) != KEY_BYTES:
        raise InvalidArgument("objects.customer_key_invalid", f"a customer-provided key must be {KEY_BYTES} bytes")
    return WrappingKey(key)


class Unsealer:
    """Holds the decrypted keys of one stored object or upload."""

    def __init__(self, keys: ObjectKeys, row: BucketRow, key: str, sealing: bytes, customer: bytes) -> None:
        """Unwraps the data key, which verifies any customer-provided key.

        Raises InvalidArgument objects.customer_key_needed or objects.customer_key_not_used, PermissionDenied
        objects.customer_key_wrong, Corrupt, or the errors of `ObjectKeys`.
        """
        self._keys, self._row, self._object_key = keys, row, key
        self._envelope = decode_key_envelope(sealing)
        self._ciphers: dict[bytes, AESGCM] = {}
        self._data_key = b""
        scheme, box = self._envelope.scheme, self._envelope.box
        if scheme is Scheme.CUSTOMER and not customer:
            raise InvalidArgument(
                "objects.customer_key_needed",
                "The object was stored using a form of Server Side Encryption. The correct parameters must be provided "
                "to retrieve the object.",
            )
        if scheme is not Scheme.CUSTOMER and customer:
            raise InvalidArgument(
                "objects.customer_key_not_used", "The encryption parameters are not applicable to this object."
            )
        if box:
            self._data_key = self._unwrap(customer, box)

    def packer(self, level: int, salt: bytes) -> Packer | None:
        """Returns the `Packer` that compresses and encrypts a part's blocks, or None if they are stored unchanged."""
        if self._envelope.scheme is Scheme.NONE:
            return Packer(level=level, cipher=None) if level else None
        return Packer(level=level, cipher=self._get_cipher(salt))

    def make_block_decoder(
        self, *, packing: int, length: int, plain_length: int, position: int, salt: bytes
    ) -> PackedBlock | None:
        """Returns a block's decoder, or None if it is stored unchanged. Raises Corrupt or VersionRefused."""
        if not packing and self._envelope.scheme is Scheme.NONE:
            return None
        cipher = None if self._envelope.scheme is Scheme.NONE else self._get_cipher(salt)
        return PackedBlock(packing=packing, length=length, plain_length=plain_length, position=position, cipher=cipher)

    def open_inline(self, sealed: bytes, size: int) -> Buffer:
        """Decrypts and decompresses an inline object. Raises Corrupt or VersionRefused."""
        data = self._keys.bucket(self._row).inline.open(
            sealed, context=encryption_context(self._row.name, self._object_key)
        )
        packing = self._envelope.inline_packing
        if not packing:
            return data
        cipher = self._get_cipher(b"") if packing & SEALED else None
        packed = PackedBlock(packing=packing, length=len(data), plain_length=size, position=0, cipher=cipher)
        return packed.unpack(data, 0, size, None)

    def build_copy_envelope(self, key: str) -> bytes:
        """Returns the key envelope for a copy that shares this object's blocks. `key` is the copy's object name.

        The copy must be in the same bucket.
        """
        if not self._data_key:
            return encode_key_envelope(self._envelope)
        box = self._get_wrapping_key(b"").wrap(self._data_key, encryption_context(self._row.name, key))
        return encode_key_envelope(replace(self._envelope, box=box))

    def _get_wrapping_key(self, customer: bytes) -> WrappingKey:
        if self._envelope.scheme is Scheme.CUSTOMER:
            return make_customer_wrapping_key(customer)
        return self._keys.named_key(self._envelope.name) if self._envelope.name else self._keys.bucket(self._row)

    def _unwrap(self, customer: bytes, box: bytes) -> bytes:
        try:
            return self._get_wrapping_key(customer).unwrap(box, encryption_context(self._row.name, self._object_key))
        except Corrupt:
            if not customer:
                raise
            raise PermissionDenied("objects.customer_key_wrong", "Access Denied") from None

    def _get_cipher(self, salt: bytes) -> AESGCM:
        if not self._data_key:
            raise Corrupt("objects.sealing_differs", "the encryption state of an object does not match its blocks")
        cipher = self._ciphers.get(salt)
        if cipher is None:
            if len(self._ciphers) >= CIPHERS_MAX:
                self._ciphers.clear()
            cipher = self._ciphers[salt] = stream_cipher(self._data_key, salt)
        return cipher


def check_customer_key(keys: ObjectKeys, row: BucketRow, key: str, sealing: bytes, customer: bytes) -> None:
    """Verifies the SSE-C key if the request or object has one. Raises as `Unsealer` does."""
    if customer or object_encryption(sealing).mode is EncryptionMode.CUSTOMER_KEY:
        Unsealer(keys, row, key, sealing, customer)
