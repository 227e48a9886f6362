"""Verifies the tokens of OpenID Connect providers, and caches their public keys.

Invariants: only asymmetric algorithms are accepted, and only with a key that the provider has published for signatures.
A URL that appears in a token is never fetched.
Source: OpenID Connect Core 1.0, section 3.1.3.7; Discovery 1.0, section 4; RFC 8725.
"""

import asyncio
import json
import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from http import HTTPStatus
from typing import Any

import jwt

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied, Unauthenticated, Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.meta.core.control.iam.entities import AUDIENCES, AUTHORITY, ISSUER, KEYS, Attributes
from dwd.net.http.egress import PRIVATE, EgressPolicy, fetch_json, is_secure

ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA")
FETCH_SECONDS = 5.0
DOCUMENT_BYTES_MAX = 256 * KIB
REFRESH_SECONDS = 300.0
"""How long a provider's keys are cached.

While the provider is reachable, a withdrawn key is accepted for at most this long.
"""
KEEP_SECONDS = 3_600.0
"""How long the cached keys stay valid while the provider is unreachable."""
RETRY_SECONDS = 10.0
"""The minimum time between fetches of a provider's keys.

A token with an unknown key id triggers a fetch, so without this limit such tokens could flood the provider.
"""
LEEWAY_SECONDS = 60
PROVIDERS_MAX = 100
_EGRESS_POLICY = EgressPolicy(networks=PRIVATE)
Claims = Mapping[str, Any]
PublicKey = Mapping[str, Any]
"""A JSON Web Key."""


@frozen
class Provider:
    """An OIDC provider's settings.

    If `keys` holds a JSON Web Key Set, keys are never fetched. `authority` (PEM) replaces the system's CAs.
    """

    issuer: str
    audiences: tuple[str, ...]
    authority: str = ""
    keys: str = ""

    @classmethod
    def from_attributes(cls, attributes: Attributes) -> Provider:
        return cls(
            issuer=attributes[ISSUER],
            audiences=tuple(json.loads(attributes[AUDIENCES])),
            authority=attributes.get(AUTHORITY, ""),
            keys=attributes.get(KEYS, ""),
        )


@dataclass(slots=True)
class _KeyCache:
    keys: tuple[PublicKey, ...] = ()
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    failure: str = ""
    fetching: asyncio.Lock = field(default_factory=asyncio.Lock)


class TokenVerifier:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._published: dict[Provider, _KeyCache] = {}

    async def verify(self, provider: Provider, token: str) -> Claims:
        """Verifies the token and returns its claims.

        Raises Unauthenticated if it is invalid, PermissionDenied if it has merely expired, and Unavailable
        sts.provider if the provider's keys cannot be fetched.
        """
        try:
            header = jwt.get_unverified_header(token.partition(".")[0] + "..")  # the rest is decoded once, below
        except jwt.PyJWTError, ValueError, RecursionError:
            raise _build_token_error("it is not a JSON Web Token") from None
        if (algorithm := header.get("alg")) not in ALGORITHMS:
            raise _build_token_error(f"it must be signed with one of {', '.join(ALGORITHMS)}")
        for key in await self._get_signing_keys(provider, header.get("kid")):
            if key.get("alg", algorithm) == algorithm and (claims := _decode_claims(provider, token, key, algorithm)):
                self._check_validity_period(claims)
                return claims
        raise _build_token_error("it is not signed with a current key of the provider")

    def _check_validity_period(self, claims: Claims) -> None:
        expires, starts, now = claims["exp"], claims.get("nbf", 0), self._clock.unix_ms() / 1_000
        if not all(type(timestamp) in {int, float} and abs(timestamp) < math.inf for timestamp in (expires, starts)):
            raise _build_token_error("exp and nbf must be numbers")
        if expires <= now - LEEWAY_SECONDS:
            raise PermissionDenied("sts.expired_identity_token", "The web identity token has expired.")
        if starts > now + LEEWAY_SECONDS:
            raise _build_token_error("it is not valid yet")

    async def _get_signing_keys(self, provider: Provider, wanted: object) -> list[PublicKey]:
        """Returns the provider's signing keys with the key id `wanted`, refreshing the cache if needed."""
        if len(self._published) >= PROVIDERS_MAX and provider not in self._published:
            self._published.clear()
        cache, clock = self._published.setdefault(provider, _KeyCache()), self._clock

        def find_cached(seconds: float) -> list[PublicKey]:
            is_recent = clock.monotonic() - cache.fetched_at < seconds
            return [key for key in cache.keys if is_recent and wanted in (None, key.get("kid"))]

        if keys := find_cached(KEEP_SECONDS if cache.fetching.locked() else REFRESH_SECONDS):
            return keys
        async with cache.fetching:
            if clock.monotonic() - cache.tried_at >= RETRY_SECONDS:
                try:
                    cache.keys, cache.fetched_at, cache.failure = (
                        await fetch_signing_keys(provider),
                        clock.monotonic(),
                        "",
                    )
                except DwError as error:
                    cache.failure = error.message
                cache.tried_at = clock.monotonic()
        if not (keys := find_cached(KEEP_SECONDS)) and cache.failure:
            raise Unavailable("sts.provider", cache.failure)
        return keys


async def fetch_signing_keys(provider: Provider) -> tuple[PublicKey, ...]:
    """Returns the provider's signing keys, fetching them unless they are configured.

    Raises Unavailable sts.provider, or InvalidArgument oidc.bad_keys if the configured keys are unusable.
    """
    if provider.keys:
        with suppress(ValueError, RecursionError):
            if keys := _select_signing_keys(json.loads(provider.keys)):
                return keys
        raise InvalidArgument("oidc.bad_keys", "the key set has no public key for signatures", hint="pass a JWKS file")
    discovered = await fetch_provider_configuration(provider)
    if not (keys := _select_signing_keys(await _fetch(provider, str(discovered.get("jwks_uri"))))):
        raise _build_provider_error(provider, "it has published no key for signatures")
    return keys


async def fetch_provider_configuration(provider: Provider) -> Mapping[str, Any]:
    """Fetches the provider's OpenID discovery document. Raises as `call_provider` does."""
    discovered = await _fetch(provider, f"{provider.issuer.rstrip('/')}/.well-known/openid-configuration")
    if discovered.get("issuer") != provider.issuer:
        raise _build_provider_error(provider, f"it calls itself {str(discovered.get('issuer'))[:200]!r}")
    return discovered


async def call_provider(
    provider: Provider, url: str, form: bytes | None = None, authorization: str = ""
) -> tuple[int, Mapping[str, Any]]:
    """Sends a request to the provider, and returns the status and JSON body.

    Raises Unavailable sts.provider, with the reason in the field `why`.
    """
    if not is_secure(url):
        raise _build_provider_error(provider, "it does not offer its keys over HTTPS")
    headers = {"Content-Type": "application/x-www-form-urlencoded" if form else "", "Authorization": authorization}
    try:
        status, document = await fetch_json(
            url,
            form,
            headers={name: value for name, value in headers.items() if value},
            reach=_EGRESS_POLICY,
            authority=provider.authority.encode(),
            seconds=FETCH_SECONDS,
            bytes_max=DOCUMENT_BYTES_MAX,
        )
    except DwError as error:
        raise _build_provider_error(provider, error.message) from None
    if status != HTTPStatus.OK and (document is None or form is None):
        raise _build_provider_error(provider, f"it returned status {status}")
    if document is None:
        raise _build_provider_error(
            provider, f"its response is not a JSON object of at most {DOCUMENT_BYTES_MAX:,} bytes"
        )
    return status, document


async def _fetch(provider: Provider, url: str) -> Mapping[str, Any]:
    return (await call_provider(provider, url))[1]


def _select_signing_keys(key_set: object) -> tuple[PublicKey, ...]:
    entries = key_set.get("keys") if isinstance(key_set, dict) else None
    keys = [key for key in entries if isinstance(key, dict)] if isinstance(entries, list) else []
    return tuple(
        key
        for key in keys
        if key.get("kty") in ("RSA", "EC", "OKP") and key.get("use", "sig") == "sig" and "d" not in key
    )


def _decode_claims(provider: Provider, token: str, key: PublicKey, algorithm: str) -> Claims | None:
    """Returns the claims if this key signed the token, otherwise None. The caller checks the validity period."""
    if (public_key := _load_key(json.dumps(key), algorithm)) is None:
        return None
    try:
        claims: Claims = jwt.decode(
            token,
            public_key,
            algorithms=[algorithm],
            audience=provider.audiences,
            issuer=provider.issuer,
            options={"require": ["exp", "sub"], "verify_exp": False, "verify_nbf": False, "verify_iat": False},
        )
    except jwt.InvalidSignatureError, jwt.InvalidKeyError:
        return None
    except jwt.InvalidIssuerError:  # the signature has been verified
        issuer = json.loads(jwt.utils.base64url_decode(token.split(".")[1]))["iss"]
        raise _build_token_error(
            f"its issuer is {str(issuer)[:200]!r}, but the provider's is {provider.issuer!r}"
        ) from None
    except (jwt.PyJWTError, RecursionError) as error:
        raise _build_token_error(str(error)[:200]) from None
    return claims


@lru_cache(maxsize=PROVIDERS_MAX)
def _load_key(key: str, algorithm: str) -> jwt.PyJWK | None:
    try:
        return jwt.PyJWK.from_json(key, algorithm)
    except jwt.PyJWTError, ValueError, TypeError, KeyError:
        return None


def _build_token_error(why: str) -> Unauthenticated:
    return Unauthenticated("sts.invalid_identity_token", f"The web identity token is invalid: {why}.")


def _build_provider_error(provider: Provider, why: str) -> Unavailable:
    message = f"cannot get the keys of the OIDC provider {provider.issuer}: {why}"
    return Unavailable("sts.provider", message, hint="check the provider, and its entry in `dwctl oidc list`", why=why)
