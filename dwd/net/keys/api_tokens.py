"""Generates and verifies bearer tokens for the REST API. A token has this form:

    dwt_<id, 16 of a-z2-7>_<secret, 43 of A-Za-z0-9>

The ID is public. Only a digest of the full token is stored. The secret has 256 random bits and cannot be guessed, so
the digest needs no salt and no slow hash. Scanners for leaked secrets recognize the token by its prefix.
"""

import hashlib
import hmac
import re
import secrets
import string
from dataclasses import field

from dwd.base.frozen import frozen

PREFIX = "dwt_"
_ID_ALPHABET = string.ascii_lowercase + "234567"
_SECRET_ALPHABET = string.ascii_letters + string.digits
_ID_CHARS, _SECRET_CHARS = 16, 43
_TOKEN = re.compile(rf"({PREFIX}[a-z2-7]{{{_ID_CHARS}}})_[A-Za-z0-9]{{{_SECRET_CHARS}}}")


@frozen
class ApiToken:
    """A bearer token. `word` is the full secret string that a client sends."""

    id: str
    word: str = field(repr=False)
    digest: bytes = field(repr=False)


def new_api_token() -> ApiToken:
    token_id = PREFIX + "".join(secrets.choice(_ID_ALPHABET) for _ in range(_ID_CHARS))
    word = f"{token_id}_{''.join(secrets.choice(_SECRET_ALPHABET) for _ in range(_SECRET_CHARS))}"
    return ApiToken(id=token_id, word=word, digest=_hash_token(word))


def parse_token_id(word: str) -> str | None:
    """Returns the token's ID, or None if the text is not a token."""
    match = _TOKEN.fullmatch(word)
    return None if match is None else match[1]


def parse_bearer_token_id(authorization: str) -> str:
    """Returns the unverified token ID in an Authorization header of any scheme, or an empty string."""
    return parse_token_id(authorization.partition(" ")[2].strip()) or ""


def matches_token_digest(word: str, digest: bytes) -> bool:
    """Returns whether the token matches `digest`, comparing in constant time."""
    return hmac.compare_digest(_hash_token(word), digest)


def _hash_token(word: str) -> bytes:
    return hashlib.sha256(word.encode()).digest()
