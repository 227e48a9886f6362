"""Generates S3 access keys and encrypts their secrets."""

import re
import secrets
import string
from dataclasses import field
from itertools import pairwise

from dwd.base.frozen import frozen
from dwd.net.keys.keyring import Keyring

PURPOSE = "access keys"
"""The label passed to `Keyring.for_purpose`, which derives the keys that encrypt the secrets of access keys."""
ID_PREFIX = "DWAK"
ID_CHARS = 20
SECRET_CHARS = 40

_ID_ALPHABET = string.ascii_uppercase + "234567"
_SECRET_ALPHABET = string.ascii_letters + string.digits
"""The characters of a secret key, which give it 238 bits of entropy.

Unlike AWS, dwd omits `/` and `+`, which break tools that put secrets in URLs or commands.
"""
_STEPS_MIN = 20
"""The fewest distinct differences between adjacent characters of a random secret. The average is 33."""


@frozen
class AccessKey:
    """An S3 key pair. The ID is public. The secret never appears in a repr, a log or an error."""

    id: str
    secret: str = field(repr=False)


def new_access_key() -> AccessKey:
    tail = "".join(secrets.choice(_ID_ALPHABET) for _ in range(ID_CHARS - len(ID_PREFIX)))
    secret = "".join(secrets.choice(_SECRET_ALPHABET) for _ in range(SECRET_CHARS))
    return AccessKey(id=ID_PREFIX + tail, secret=secret)


def is_generated_id(access_key: str) -> bool:
    """Returns whether the ID has the form that `new_access_key` gives it."""
    return len(access_key) == ID_CHARS and re.fullmatch(f"{ID_PREFIX}[{_ID_ALPHABET}]+", access_key) is not None


def looks_generated(secret: str) -> bool:
    """Returns whether the secret has the length, alphabet and variety of those from `new_access_key`."""
    return (
        len(secret) == SECRET_CHARS
        and set(secret) <= set(_SECRET_ALPHABET)
        and secret not in {secret.lower(), secret.upper()}
        and len({ord(left) - ord(right) for left, right in pairwise(secret)}) >= _STEPS_MIN
    )


def encrypt_secret(ring: Keyring, key: AccessKey) -> bytes:
    """Encrypts the key's secret for storage in the control Raft group. Decryption requires the same access key ID."""
    return ring.for_purpose(PURPOSE).seal(key.secret.encode(), context=secret_context(key.id))


def decrypt_secret(ring: Keyring, access_key: str, sealed: bytes) -> str:
    """Reverses `encrypt_secret`. Raises Corrupt.

    `ring` must be the result of `Keyring.for_purpose(PURPOSE)`, which callers can cache.
    """
    return ring.open(sealed, context=secret_context(access_key)).decode()


def secret_context(access_key: str) -> bytes:
    """Returns the associated data that binds an encrypted secret to its access key ID."""
    return b"access key\0" + access_key.encode()
