"""Encrypts and decrypts session tokens. A token holds its whole session, so the cluster stores nothing per session.

    token = base64url(format: 1 byte | id of the sealing key: 20 | salt: 16 | AES-256-GCM of the deflated JSON)

The sealing key is the secret that protects all tokens. It is stored as an access key of the disabled user STS_USER.
Like any access key, it is therefore shared between regions, backed up, and covered by keyring rotations. Each token is
encrypted with its own key, which HKDF derives from the sealing key, the salt and the session's access key id.
"""

import base64
import hashlib
import os
import zlib
from dataclasses import field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from dwd.base.errors import InvalidArgument, Unauthenticated
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.units import MIB
from dwd.meta.core.control.iam.entities import GENERATION, Attributes
from dwd.net.keys.access_keys import ID_CHARS, AccessKey
from dwd.objects.access.conditions import GROUPS_KEPT_FOR

SESSION_PREFIX = "DWST"
"""The prefix of every session's access key id. No other access key has this prefix."""
TOKEN_CHARACTERS_MAX = 8_000
"""The maximum length of a token. It fits into the 8 KiB header line that proxies commonly accept."""
_FORMAT = b"\x01"
_REDUCED_FORMAT = b"\x02"
"""The format byte of a token whose list of OIDC groups was shortened to fit.

dwd 1.2 does not know about shortened lists. The separate format byte makes it refuse such a token.
"""
_SALT_BYTES = 16
_PLAIN_BYTES_MAX = MIB
"""The maximum size of a session's decompressed JSON. No STS request is large enough to reach it."""
_HEAD_BYTES = len(_FORMAT) + ID_CHARS + _SALT_BYTES
_NONCE = bytes(12)
"""The nonce can be fixed, because no key is used twice."""


@frozen
class Session:
    """Temporary credentials, obtained with an access key (`key`), an OIDC token (`provider`) or a password (`user`)."""

    secret: str = field(repr=False)
    expires_unix_ms: int
    name: str = ""
    policy: str = ""
    key: str = ""
    key_digest: str = ""
    role: str = ""
    generation: str = ""
    """The role's `generation` attribute when the session was issued.

    Revoking the role's sessions changes that attribute.
    """
    provider: str = ""
    claims: tuple[tuple[str, tuple[str, ...]], ...] = ()
    issued_unix_ms: int = 0
    """When the session was issued, or 0 if dwd 1.2 issued it."""
    user: str = ""
    """The user from the directory. `generation` is then their attribute LDAP_DISABLED_AT."""

    @property
    def web_identity(self) -> str:
        """The provider and subject of the OIDC token, formatted for the audit log."""
        return f"oidc/{self.provider}/{dict(self.claims)['sub'][0]}"

    def describe(self, access_key: str) -> str:
        """Formats the session for the audit log."""
        return f"session={access_key} " + (f"role={self.role} name={self.name} " if self.role else "")


@frozen
class SessionRequest:
    """The parameters of an STS request. Without `role_arn`, the session has the caller's rights."""

    role_arn: str = ""
    name: str = ""
    seconds: int | None = None
    policy: str = ""


@frozen
class Issued:
    """A newly issued session, with its access key id and token."""

    access_key: str
    token: str = field(repr=False)
    session: Session


def compute_key_digest(secret: str, key: Attributes) -> str:
    """Returns a digest of an access key's secret and its `generation` attribute.

    A key that is deleted and created again gets a new generation. Its digest then differs, even with the same id and
    secret.
    """
    return hashlib.sha256((key.get(GENERATION, "") + secret).encode()).hexdigest()[:32]


def encrypt_session(session: Session, access_key: str, sealing: AccessKey) -> str:
    """Encrypts the session into a token. Raises InvalidArgument sts.too_large."""
    token_format = _REDUCED_FORMAT if GROUPS_KEPT_FOR in dict(session.claims) else _FORMAT
    head = token_format + sealing.id.encode() + os.urandom(_SALT_BYTES)
    sealed = _derive_cipher(sealing.secret, head, access_key).encrypt(_NONCE, zlib.compress(to_json(session)), None)
    token = base64.urlsafe_b64encode(head + sealed).decode()
    if len(token) > TOKEN_CHARACTERS_MAX:
        raise InvalidArgument("sts.too_large", "The session policy and the claims are too large for a session token.")
    return token


def read_sealing_key_id(token: str) -> str:
    """Returns the id of the token's sealing key, without verifying the token.

    Raises Unauthenticated s3.invalid_token.
    """
    return _decode_token(token)[len(_FORMAT) :][:ID_CHARS].decode("ascii", "replace")


def decrypt_session(token: str, access_key: str, secret: str) -> Session:
    """Decrypts a token with the sealing key's secret. Raises Unauthenticated s3.invalid_token."""
    raw = _decode_token(token)
    try:
        packed = _derive_cipher(secret, raw[:_HEAD_BYTES], access_key).decrypt(_NONCE, raw[_HEAD_BYTES:], None)
    except InvalidTag:
        raise invalid_token_error() from None
    return from_json(Session, zlib.decompressobj().decompress(packed, _PLAIN_BYTES_MAX))


def invalid_token_error() -> Unauthenticated:
    return Unauthenticated("s3.invalid_token", "The provided token is malformed or otherwise invalid.")


def _decode_token(token: str) -> bytes:
    try:
        raw = base64.b64decode(token, altchars=b"-_", validate=True) if len(token) <= TOKEN_CHARACTERS_MAX else b""
    except ValueError:
        raise invalid_token_error() from None
    if len(raw) <= _HEAD_BYTES or not raw.startswith((_FORMAT, _REDUCED_FORMAT)):
        raise invalid_token_error()
    return raw


def _derive_cipher(secret: str, head: bytes, access_key: str) -> AESGCM:
    info = b"dwd session\0" + access_key.encode(errors="replace")
    return AESGCM(HKDF(SHA256(), length=32, salt=head, info=info).derive(secret.encode()))
