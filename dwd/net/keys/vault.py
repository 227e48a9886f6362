"""Protects named encryption keys (SSE-KMS) with the transit engine of Vault or OpenBao.

For each such key, the cluster stores a `VaultKey`: the credentials for Vault, and the named key as Vault encrypted it.
The `VaultKey` is serialized as JSON and encrypted with the cluster keyring. The cluster cannot decrypt the named key
without Vault. A process caches the key for `cache_seconds` after Vault decrypts it.

Invariant: a key that Vault returns is used only if it matches the fingerprint taken before Vault encrypted it.
Source: Vault's HTTP API, "Transit secrets engine", "AppRole auth method" and "Token auth method".
"""

import asyncio
import base64
import hmac
import json
import math
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from yarl import URL

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.units import KIB
from dwd.net.http.egress import PRIVATE, EgressPolicy, is_secure, receive_json, send_guarded_request
from dwd.net.keys.boxes import LOCAL_BOX_BYTES_MAX
from dwd.net.keys.data_keys import NAMED_PURPOSE, WrappingKey
from dwd.net.keys.keyring import KEY_BYTES, Keyring
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

AUTH_MOUNT = "approle"
KMS_UNAVAILABLE = "objects.kms_unavailable"
CALL_SECONDS = 3.0
RETRY_SECONDS = 2.0
LAG_SECONDS = (0.1, 0.4, 1.5)
"""The delays between retries when a Vault standby has not yet replicated a new token."""
WANTED_SECONDS = 900.0
"""How long a key keeps being refreshed after a cache miss.

Background work cannot wait for a key, so it fails on a miss and retries later. Without the refreshes, the fetched key
might expire from the cache before that retry.
"""
ANSWER_BYTES_MAX = 64 * KIB
_REACH = EgressPolicy(networks=PRIVATE)
_FETCHES = metrics.counter(
    "dwd.keys.vault.fetches",
    "Attempts to unwrap a named key in Vault, by outcome: ok, failed",
    "{request}",
    labels=("outcome",),
    needed_by=Audience.ON_CALL,
)


@frozen
class Transit:
    """A key in Vault's transit engine, and how to reach it.

    `secret` is a Vault token. If `role_id` is set, `secret` is that AppRole's secret ID instead.
    """

    address: str
    mount: str
    key: str
    secret: str = field(repr=False)
    role_id: str = ""
    namespace: str = ""
    authority: str = ""
    auth_mount: str = AUTH_MOUNT


TokenSource = Callable[[Transit, str], Awaitable[str]]
"""A callback that returns the Vault token to use.

Its second argument is the token that Vault has just rejected, or an empty string on the first attempt.
"""


@frozen
class TokenLease:
    """A Vault token's remaining lifetime.

    `seconds` is 0 if the token never expires. `is_final` means that the lifetime cannot be extended.
    """

    seconds: int
    is_final: bool
    is_periodic: bool


@frozen
class VaultKey:
    transit: Transit
    ciphertext: str
    fingerprint: str
    cache_seconds: int


def is_in_vault(box: bytes) -> bool:
    return len(box) > LOCAL_BOX_BYTES_MAX


def open_vault_key(ring: Keyring, name: str, box: bytes) -> VaultKey:
    """Decrypts a stored `VaultKey`. Raises Corrupt or VersionRefused."""
    return from_json(VaultKey, ring.for_purpose(NAMED_PURPOSE).open(box, context=name.encode()))


async def wrap(transit: Transit, key: bytes, *, cache_seconds: int, tokens: TokenSource | None = None) -> VaultKey:
    """Encrypts a key in Vault, and verifies that Vault can decrypt it again. Raises Unavailable."""
    ciphertext = await _call_transit(
        transit, "encrypt", {"plaintext": base64.b64encode(key).decode()}, "ciphertext", tokens
    )
    wrapped = VaultKey(
        transit=transit, ciphertext=ciphertext, fingerprint=_fingerprint(key), cache_seconds=cache_seconds
    )
    _ = await unwrap(wrapped, tokens)
    return wrapped


async def unwrap(wrapped: VaultKey, tokens: TokenSource | None = None) -> bytes:
    """Decrypts a key in Vault and verifies its fingerprint. Raises Unavailable."""
    plaintext = await _call_transit(wrapped.transit, "decrypt", {"ciphertext": wrapped.ciphertext}, "plaintext", tokens)
    with suppress(ValueError):
        if len(key := base64.b64decode(plaintext)) == KEY_BYTES and _fingerprint(key) == wrapped.fingerprint:
            return key
    raise _vault_error(wrapped.transit, "it returned a different key")


async def check_reachable(transit: Transit) -> None:
    """Raises Unavailable unless Vault is unsealed and allows the token, if any, to decrypt. Changes nothing in Vault.

    The check sends an empty decrypt request, because Vault checks permissions before it rejects the request as invalid.
    It does not encrypt, which could create the transit key. It does not log in with an AppRole, which could use up a
    secret ID.
    """
    path, token = f"{transit.mount}/decrypt/{transit.key}", "" if transit.role_id else transit.secret
    status, _, _ = await _send(transit, f"{transit.address}/v1/{path}", {}, token)
    expected = HTTPStatus.BAD_REQUEST, HTTPStatus.TEMPORARY_REDIRECT, HTTPStatus.PRECONDITION_FAILED
    if status not in expected and (token or status != HTTPStatus.FORBIDDEN):
        raise _vault_error(transit, f"it returned status {status} for {path}{_MEANINGS.get(status, '')}", status)


async def log_in(transit: Transit) -> tuple[str, int]:
    """Logs in with the AppRole. Returns the new token and its guaranteed lifetime in seconds. Raises Unavailable."""
    path = f"auth/{transit.auth_mount}/login"
    auth = await _call(transit, path, {"role_id": transit.role_id, "secret_id": transit.secret}, "", "auth")
    seconds = 0 if auth.get("num_uses") else _read_seconds(auth, "lease_duration")
    return _read_text(transit, path, auth, "client_token"), seconds


def is_login_rejected(error: Unavailable) -> bool:
    """Returns whether Vault rejected the login, as opposed to failing to answer."""
    return error.fields.get("status") in _LOGIN_MEANINGS


async def renew_token(transit: Transit, token: str) -> TokenLease:
    """Renews a token if half of its lifetime has passed, and returns its remaining lease. Raises Unavailable."""
    facts = await _call(transit, "auth/token/lookup-self", None, token, "data")
    seconds, granted = _read_seconds(facts, "ttl"), _read_seconds(facts, "creation_ttl")
    is_final = seconds > 0 and not facts.get("renewable")
    if not is_final and 0 < seconds <= granted / 2:
        seconds = _read_seconds(await _call(transit, "auth/token/renew-self", {}, token, "auth"), "lease_duration")
        is_final = seconds < granted
    is_periodic = bool(facts.get("period")) and not facts.get("explicit_max_ttl")
    return TokenLease(seconds=seconds, is_final=is_final, is_periodic=is_periodic)


async def revoke_token(transit: Transit, token: str) -> None:
    """Revokes a token and ignores failures, because it may have expired or be an irrevocable batch token."""
    with suppress(Unavailable):
        _ = await _call(transit, "auth/token/revoke-self", {}, token, "data")


@dataclass(slots=True)
class _Cached:
    box: bytes
    wrapped: VaultKey
    key: WrappingKey | None = None
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    wanted_until: float = -math.inf
    failure: str = ""
    fetching: asyncio.Task[None] | None = None
    eviction: asyncio.TimerHandle | None = None
    renewal: asyncio.TimerHandle | None = None


class VaultKeys:
    """One process's cache of keys unwrapped by Vault. A key in use is refetched halfway to its expiry."""

    def __init__(self, ring: Keyring, clock: Clock, tasks: Tasks, tokens: TokenSource | None = None) -> None:
        self._ring, self._clock, self._tasks, self._tokens = ring, clock, tasks, tokens
        self._loop = asyncio.get_running_loop()
        self._cached: dict[str, _Cached] = {}

    def get(self, name: str, box: bytes) -> WrappingKey:
        """Returns the cached key without waiting, from any thread.

        Raises Unavailable until the key has been fetched, or VersionRefused.
        """
        cached = self._get_entry(name, box)
        if (key := self._get_unexpired(cached)) is None or self._age(cached) > cached.wrapped.cache_seconds / 2:
            _ = self._loop.call_soon_threadsafe(self._start_fetch, cached)
        if key is None:
            cached.wanted_until = self._clock.monotonic() + WANTED_SECONDS
            why = cached.failure or f"it is being fetched from Vault at {cached.wrapped.transit.address}"
            raise Unavailable(KMS_UNAVAILABLE, f"named key {name} is not available: {why}", hint="try again later")
        return key

    async def load(self, name: str, box: bytes) -> None:
        """Waits for one attempt to fetch the key, unless it is cached. Call `get` for the key or the error."""
        if self._get_unexpired(cached := self._get_entry(name, box)) is None:
            self._start_fetch(cached)
            if cached.fetching is not None:
                _ = await asyncio.wait([cached.fetching])

    async def refresh(self, name: str, box: bytes) -> None:
        """Fetches the key now, even if it is cached or has just failed. Raises Unavailable or VersionRefused."""
        await self._fetch(cached := self._get_entry(name, box))
        if cached.failure:
            raise Unavailable(KMS_UNAVAILABLE, cached.failure)

    def _get_entry(self, name: str, box: bytes) -> _Cached:
        if (cached := self._cached.get(name)) is None or cached.box != box:
            wrapped = open_vault_key(self._ring, name, box)
            if cached is None or cached.wrapped != wrapped:
                cached = self._cached[name] = _Cached(box, wrapped)
            cached.box = box
        return cached

    def _age(self, cached: _Cached) -> float:
        return self._clock.monotonic() - cached.fetched_at

    def _get_unexpired(self, cached: _Cached) -> WrappingKey | None:
        return cached.key if self._age(cached) < cached.wrapped.cache_seconds else None

    def _start_fetch(self, cached: _Cached) -> None:
        is_running = cached.fetching is not None and not cached.fetching.done()
        if not is_running and (not cached.failure or self._clock.monotonic() - cached.tried_at >= RETRY_SECONDS):
            with suppress(DwError):  # the process is stopping
                cached.fetching = self._tasks.spawn(self._fetch(cached), name="vault")

    async def _fetch(self, cached: _Cached) -> None:
        try:
            cached.key, cached.failure = WrappingKey(await unwrap(cached.wrapped, self._tokens)), ""
        except Unavailable as error:
            cached.failure, cached.tried_at = error.message, self._clock.monotonic()
        else:
            if cached.eviction is not None:
                cached.eviction.cancel()
            cached.fetched_at = self._clock.monotonic()
            cached.eviction = self._loop.call_later(cached.wrapped.cache_seconds, setattr, cached, "key", None)
        _FETCHES.add(outcome="failed" if cached.failure else "ok")
        if cached.renewal is not None:
            cached.renewal.cancel()
        cached.renewal = self._loop.call_later(cached.wrapped.cache_seconds / 2, self._refetch_if_wanted, cached)

    def _refetch_if_wanted(self, cached: _Cached) -> None:
        if self._clock.monotonic() < cached.wanted_until and any(entry is cached for entry in self._cached.values()):
            self._start_fetch(cached)


async def _call_transit(
    transit: Transit, operation: str, body: Mapping[str, str], wanted: str, tokens: TokenSource | None
) -> str:
    path, tokens = f"{transit.mount}/{operation}/{transit.key}", tokens or _get_token_without_cache
    token = await tokens(transit, "")
    for _ in range(2):  # the first replacement may come from another process, and have expired too
        try:
            return _read_text(transit, path, await _call(transit, path, body, token, "data"), wanted)
        except Unavailable as error:
            if error.fields.get("status") != HTTPStatus.FORBIDDEN or (newer := await tokens(transit, token)) == token:
                raise
            token = newer
    return _read_text(transit, path, await _call(transit, path, body, token, "data"), wanted)


async def _get_token_without_cache(transit: Transit, rejected: str) -> str:
    return rejected or ((await log_in(transit))[0] if transit.role_id else transit.secret)


async def _call(
    transit: Transit, path: str, body: Mapping[str, str] | None, token: str, wanted: str
) -> Mapping[str, Any]:
    """Calls Vault's API, and returns the section of the response that `wanted` names.

    Errors omit Vault's own text, because S3 clients see the message.
    """
    url = f"{transit.address}/v1/{path}"
    status, location, document = await _send(transit, url, body, token)
    if status == HTTPStatus.TEMPORARY_REDIRECT and _may_follow(url, location):
        status, _, document = await _send(transit, url := location, body, token)
    for seconds in LAG_SECONDS:
        if status == HTTPStatus.PRECONDITION_FAILED:
            await asyncio.sleep(seconds)
            status, _, document = await _send(transit, url, body, token)
    if status not in {HTTPStatus.OK, HTTPStatus.NO_CONTENT}:
        meanings = _MEANINGS if token else _MEANINGS | _LOGIN_MEANINGS
        raise _vault_error(transit, f"it returned status {status} for {path}{meanings.get(status, '')}", status)
    return section if isinstance(section := document.get(wanted), dict) else {}


async def _send(
    transit: Transit, url: str, body: Mapping[str, str] | None, token: str
) -> tuple[int, str, Mapping[str, Any]]:
    """Sends one request to Vault. Returns the status, the Location header and the JSON body."""
    headers = {"Content-Type": "application/json", "X-Vault-Token": token, "X-Vault-Namespace": transit.namespace}
    try:
        async with send_guarded_request(
            "GET" if body is None else "POST",
            url,
            None if body is None else json.dumps(body).encode(),
            headers={name: value for name, value in headers.items() if value},
            reach=_REACH,
            authority=transit.authority.encode(),
            seconds=CALL_SECONDS,
        ) as response:
            document = await receive_json(response, ANSWER_BYTES_MAX)
            return response.status, response.headers.get("Location", ""), document or {}
    except DwError as error:
        raise _vault_error(transit, error.message) from None


def _may_follow(url: str, location: str) -> bool:
    """Returns whether a redirect is safe for credentials: the same path, and no downgrade from HTTPS."""
    if not is_secure(location):
        return False
    origin, target = URL(url), URL(location)
    return target.path_qs == origin.path_qs and target.scheme in {"https", origin.scheme}


def _read_text(transit: Transit, path: str, section: Mapping[str, Any], name: str) -> str:
    if not isinstance(text := section.get(name), str) or not text or not text.isprintable():
        raise _vault_error(transit, f"its response to {path} has no {name}")
    return text


def _read_seconds(section: Mapping[str, Any], name: str) -> int:
    return seconds if isinstance(seconds := section.get(name), int) and 0 < seconds < 2**32 else 0


_LOGIN_MEANINGS = {
    400: " (the role ID or secret ID is not valid)",
    403: " (AppRole is not mounted there, or the role is locked:"
    " `vault write -f sys/locked-users/MOUNT_ACCESSOR/unlock/ROLE_ID` unlocks it)",
}
_MEANINGS = {
    307: " (only one redirect is followed, to the same path over HTTPS)",
    400: " (the key, its version or the credentials are not valid)",
    403: " (the token has expired, or its policy does not allow this)",
    404: " (no such mount)",
    412: " (this standby is behind)",
    503: " (it is sealed)",
}


def _fingerprint(key: bytes) -> str:
    return hmac.digest(key, b"dwd vault key 1", "sha256").hex()


def _vault_error(transit: Transit, why: str, status: int = 0) -> Unavailable:
    return Unavailable(KMS_UNAVAILABLE, f"Vault at {transit.address} cannot be used: {why}", status=status)
