"""Reads and writes the Ed25519 key files that sign release artifacts and advisory databases."""

from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.errors import AlreadyExists, InvalidArgument
from dwd.base.user_files import read_keys
from dwd.runtime import portable
from dwd.runtime.private_files import write_private


def write_signing_key(path: Path, *, code: str = "security.key_exists") -> str:
    """Writes a new key, and returns its public key in hex. Raises AlreadyExists (with `code`) or StorageFailed."""
    if path.is_symlink() or portable.exists(path):
        raise AlreadyExists(code, f"{path} already exists", hint="specify another file")
    key, form = Ed25519PrivateKey.generate(), serialization.PrivateFormat.PKCS8
    write_private(path, key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption()))
    return key.public_key().public_bytes_raw().hex()


def read_signing_key(path: Path, *, keygen: str) -> Ed25519PrivateKey:
    """Reads an Ed25519 private key in PEM. Raises InvalidArgument, with a hint to run the command in `keygen`."""
    try:
        key = serialization.load_pem_private_key(read_keys(path), password=None)
    except OSError, ValueError, TypeError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, Ed25519PrivateKey):
        hint = f"create one with `{keygen} FILE`"
        raise InvalidArgument("security.bad_key", f"{path} contains no valid Ed25519 key", hint=hint)
    return key
