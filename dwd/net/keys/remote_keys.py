"""Encrypts the credentials of remote S3 servers for storage in the control Raft group."""

import json

from dwd.net.keys.keyring import Keyring

PURPOSE = "remote keys"
"""The label passed to `Keyring.for_purpose`, which derives the keys that encrypt these credentials."""


def encrypt_remote_keys(ring: Keyring, remote: str, *, secret_key: str, session_token: str) -> bytes:
    """Encrypts the credentials of the server named `remote`. Decryption requires the same name."""
    plain = encode_remote_keys(secret_key, session_token)
    return ring.for_purpose(PURPOSE).seal(plain, context=remote_key_context(remote))


def encode_remote_keys(secret_key: str, session_token: str) -> bytes:
    """Serializes credentials for encryption."""
    return json.dumps([secret_key, session_token]).encode()


def decrypt_remote_keys(ring: Keyring, remote: str, sealed: bytes) -> tuple[str, str]:
    """Returns (secret key, session token). Raises Corrupt or VersionRefused.

    `ring` must be the result of `Keyring.for_purpose(PURPOSE)`.
    """
    secret_key, session_token = json.loads(ring.open(sealed, context=remote_key_context(remote)))
    return secret_key, session_token


def remote_key_context(remote: str) -> bytes:
    """Returns the encryption context for a remote's credentials."""
    return b"remote\0" + remote.encode()
