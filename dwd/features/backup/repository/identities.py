"""Handles the key pairs that open repositories. An identity is a private key, and a recipient is its public key.

Both are written as a prefix, followed in hex by the 32 bytes of the X25519 key and 4 bytes of its SHA-256.

Source: RFC 9180 (HPKE), base mode.
Hazard: anybody who knows a recipient can create a repository that the matching identity opens. To be sure that a
repository is the expected one, pin its fingerprint in the identity file.
"""

import hashlib
from dataclasses import field
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.user_files import read_keys

_PUBLIC = "dwd-recipient-"
_SECRET = "DWD-IDENTITY-"  # noqa: S105 - this is only what stands before the secret
_SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
_INFO = b"dwd backup key"


@frozen
class Identity:
    """A private key. If its file has lines `pin FINGERPRINT`, it opens only those repositories."""

    secret: bytes = field(repr=False)
    pins: tuple[str, ...] = ()

    @property
    def recipient(self) -> str:
        return _format_key(_PUBLIC, X25519PrivateKey.from_private_bytes(self.secret).public_key().public_bytes_raw())

    def text(self) -> str:
        """Returns the content of this identity's file."""
        lines = [f"# recipient: {self.recipient}", _format_key(_SECRET, self.secret), *(f"pin {p}" for p in self.pins)]
        return "\n".join(lines) + "\n"

    def unwrap(self, wrapped: bytes) -> bytes | None:
        """Decrypts a wrapped key. Returns None if it was not wrapped for this identity."""
        try:
            return _SUITE.decrypt(wrapped, X25519PrivateKey.from_private_bytes(self.secret), info=_INFO)
        except InvalidTag, ValueError:
            return None


def new_identity() -> Identity:
    """Returns a random identity."""
    return Identity(secret=X25519PrivateKey.generate().private_bytes_raw())


def parse_identity(text: str) -> Identity:
    """Reads the content of an identity file. Raises InvalidArgument."""
    lines = [line for line in map(str.strip, text.splitlines()) if line and not line.startswith("#")]
    pins = tuple(line.removeprefix("pin ").strip() for line in lines if line.startswith("pin "))
    rest = "".join(line for line in lines if not line.startswith("pin "))
    return Identity(secret=_parse_key(_SECRET, rest, "identity"), pins=pins)


def read_identity(path: Path) -> Identity:
    """Reads an identity file with blocking I/O. Raises InvalidArgument."""
    try:
        return parse_identity(read_keys(path).decode())
    except OSError as error:
        raise InvalidArgument("repository.bad_identity", f"cannot read {path}: {error.strerror}") from error


def wrap(recipient: str, secret: bytes) -> bytes:
    """Encrypts the secret so that only the recipient's private key can decrypt it. Raises InvalidArgument."""
    public = X25519PublicKey.from_public_bytes(_parse_key(_PUBLIC, recipient, "recipient"))
    try:
        return _SUITE.encrypt(secret, public, info=_INFO)
    except ValueError:
        raise _make_malformed_error("recipient") from None


def _format_key(prefix: str, key: bytes) -> str:
    return prefix + (key + hashlib.sha256(key).digest()[:4]).hex()


def _parse_key(prefix: str, text: str, what: str) -> bytes:
    try:
        key = bytes.fromhex(text.removeprefix(prefix))[:32]
    except ValueError:
        raise _make_malformed_error(what) from None
    if _format_key(prefix, key) != text:
        raise _make_malformed_error(what)
    return key


def _make_malformed_error(what: str) -> InvalidArgument:
    hint = "run `dwctl backup keygen FILE` to create an identity and print its recipient"
    return InvalidArgument(f"repository.bad_{what}", f"invalid or mistyped {what}", hint=hint)
