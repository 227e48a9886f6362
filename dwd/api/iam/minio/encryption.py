"""Encrypts and decrypts the bodies of admin calls with a key that is derived from the caller's secret.

salt (32) | algorithm (1) | nonce (8) | a stream of `dwd.base.formats.sio`
"""

import hashlib
import secrets

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from dwd.api.iam.parameters import validation_error
from dwd.base.formats.sio import NONCE_BYTES, TAG_BYTES, decrypt_stream, encrypt_stream

ARGON2_AES, ARGON2_CHACHA, PBKDF2_AES = range(3)
_SALT_BYTES, _KEY_BYTES = 32, 32
_HEADER_BYTES = _SALT_BYTES + 1 + NONCE_BYTES
_ARGON2_KIB, _PBKDF2_ROUNDS = 64 * 1_024, 8_192
_HINT = "send it with mc or one of MinIO's admin SDKs"


class BodyCipher:
    """The key for one call and its response. Creating it blocks, and takes 64 MiB."""

    def __init__(self, secret: str, request: bytes | None = None) -> None:
        """Takes the salt and the algorithm from the encrypted request, if there is one. Raises InvalidArgument."""
        if request is None:
            salt, algorithm = secrets.token_bytes(_SALT_BYTES), ARGON2_AES
        elif len(request) < _HEADER_BYTES + TAG_BYTES or request[_SALT_BYTES] > PBKDF2_AES:
            raise validation_error("the body is not encrypted in a known format", _HINT)
        else:
            salt, algorithm = request[:_SALT_BYTES], request[_SALT_BYTES]
        if algorithm == PBKDF2_AES:
            key = hashlib.pbkdf2_hmac("sha256", secret.encode(), salt, _PBKDF2_ROUNDS, _KEY_BYTES)
        else:
            argon2 = Argon2id(salt=salt, length=_KEY_BYTES, iterations=1, lanes=4, memory_cost=_ARGON2_KIB)
            key = argon2.derive(secret.encode())
        self._prefix = salt + bytes([algorithm])
        self._aead = ChaCha20Poly1305(key) if algorithm == ARGON2_CHACHA else AESGCM(key)

    def encrypt(self, plain: bytes) -> bytes:
        nonce = secrets.token_bytes(NONCE_BYTES)
        return self._prefix + nonce + encrypt_stream(self._aead, nonce, plain)

    def decrypt(self, body: bytes) -> bytes:
        """Returns the plaintext. Raises InvalidArgument if the body is damaged, cut short or for another secret."""
        try:
            return decrypt_stream(self._aead, body[len(self._prefix) : _HEADER_BYTES], body[_HEADER_BYTES:])
        except InvalidTag:
            raise validation_error("the body cannot be decrypted with the caller's secret", _HINT) from None
