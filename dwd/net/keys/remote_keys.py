"""Keys for other S3 servers, as the control group keeps them."""

from __future__ import annotations

import json

from dwd.net.keys.keyring import Keyring

PURPOSE = "remote keys"
"""Keyring purpose under which they are encrypted."""


def encrypt_remote_keys(ring: Keyring, remote: str, *, secret_key: str, session_token: str) -> bytes:
    """A box that opens only for this remote."""
    plain = encode_remote_keys(secret_key, session_token)
    return ring.for_purpose(PURPOSE).seal(plain, context=context_of(remote))


def encode_remote_keys(secret_key: str, session_token: str) -> bytes:
    """Returns what such a box holds."""
    return json.dumps([secret_key, session_token]).encode()


def decrypt_remote_keys(ring: Keyring, remote: str, sealed: bytes) -> tuple[str, str]:
    """(secret key, session token), with `ring` a view for PURPOSE. Raises Corrupt, VersionRefused."""
    secret_key, session_token = json.loads(ring.open(sealed, context=context_of(remote)))
    return secret_key, session_token


def context_of(remote: str) -> bytes:
    """What the keys of a remote are bound to."""
    return b"remote\0" + remote.encode()
