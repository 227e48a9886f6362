"""Named keys that the transit engine of Vault or OpenBao protects.

    cluster keyring > `VaultKey` in JSON, which has the credentials and Vault's ciphertext of the named key

So the cluster alone cannot open such a key. A process keeps it in memory for `cache_seconds` after Vault gave it out.

Invariant: a key is used only if it matches the fingerprint that was taken when it was wrapped.

Source: Vault's HTTP API, "Transit secrets engine" and "AppRole auth method".
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import json
import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.units import KIB
from dwd.net.http.egress import PRIVATE, EgressPolicy, fetch_json
from dwd.net.keys.data_keys import NAMED_PURPOSE, WrappingKey
from dwd.net.keys.keyring import KEY_BYTES, Keyring
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

VERSION = 19
KMS_UNAVAILABLE = "objects.kms_unavailable"
CALL_SECONDS = 3.0
RETRY_SECONDS = 2.0
WANTED_SECONDS = 900.0
"""Background work cannot wait for a key, and may try again later than it is cached. So it is kept fresh this long."""
ANSWER_BYTES_MAX = 64 * KIB
LOCAL_BOX_BYTES_MAX = 128
"""The box of a key that the cluster holds itself is shorter, and that of a `VaultKey` longer."""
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
    """A transit key, and how to reach it. `secret` is a token, or with `role_id` the secret ID of an AppRole."""

    address: str
    mount: str
    key: str
    secret: str = field(repr=False)
    role_id: str = ""
    namespace: str = ""
    authority: str = ""


@frozen
class VaultKey:
    transit: Transit
    ciphertext: str
    fingerprint: str
    cache_seconds: int


def is_in_vault(box: bytes) -> bool:
    return len(box) > LOCAL_BOX_BYTES_MAX


def open_vault_key(ring: Keyring, name: str, box: bytes) -> VaultKey:
    """Raises Corrupt, VersionRefused."""
    return from_json(VaultKey, ring.for_purpose(NAMED_PURPOSE).open(box, context=name.encode()))


async def wrap(transit: Transit, key: bytes, *, cache_seconds: int) -> VaultKey:
    """Encrypts a key, and proves that Vault gives it back. Raises Unavailable."""
    ciphertext = await _transit(transit, "encrypt", {"plaintext": base64.b64encode(key).decode()}, "ciphertext")
    made = VaultKey(transit=transit, ciphertext=ciphertext, fingerprint=_fingerprint(key), cache_seconds=cache_seconds)
    _ = await unwrap(made)
    return made


async def unwrap(wrapped: VaultKey) -> bytes:
    """Raises Unavailable."""
    plaintext = await _transit(wrapped.transit, "decrypt", {"ciphertext": wrapped.ciphertext}, "plaintext")
    with suppress(ValueError):
        if len(key := base64.b64decode(plaintext)) == KEY_BYTES and _fingerprint(key) == wrapped.fingerprint:
            return key
    raise _failure(wrapped.transit, "it returned a different key")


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
    """The keys that one process has unwrapped. A key in use is fetched again after half of its time."""

    def __init__(self, ring: Keyring, clock: Clock, tasks: Tasks) -> None:
        self._ring, self._clock, self._tasks = ring, clock, tasks
        self._loop = asyncio.get_running_loop()
        self._cached: dict[str, _Cached] = {}

    def get(self, name: str, box: bytes) -> WrappingKey:
        """Never waits, and may run in a thread. Raises Unavailable until the key has arrived, and VersionRefused."""
        cached = self._entry(name, box)
        if (key := self._current(cached)) is None or self._age(cached) > cached.wrapped.cache_seconds / 2:
            _ = self._loop.call_soon_threadsafe(self._start_fetch, cached)
        if key is None:
            cached.wanted_until = self._clock.monotonic() + WANTED_SECONDS
            why = cached.failure or f"it is being fetched from Vault at {cached.wrapped.transit.address}"
            raise Unavailable(KMS_UNAVAILABLE, f"named key {name} is not available: {why}", hint="try again later")
        return key

    async def load(self, name: str, box: bytes) -> None:
        """Waits for one attempt to fetch the key, unless it is cached. `get` then tells the outcome."""
        if self._current(cached := self._entry(name, box)) is None:
            self._start_fetch(cached)
            if cached.fetching is not None:
                _ = await asyncio.wait([cached.fetching])

    def _entry(self, name: str, box: bytes) -> _Cached:
        if (cached := self._cached.get(name)) is None or cached.box != box:
            wrapped = open_vault_key(self._ring, name, box)
            if cached is None or cached.wrapped != wrapped:
                cached = self._cached[name] = _Cached(box, wrapped)
            cached.box = box
        return cached

    def _age(self, cached: _Cached) -> float:
        return self._clock.monotonic() - cached.fetched_at

    def _current(self, cached: _Cached) -> WrappingKey | None:
        return cached.key if self._age(cached) < cached.wrapped.cache_seconds else None

    def _start_fetch(self, cached: _Cached) -> None:
        is_running = cached.fetching is not None and not cached.fetching.done()
        if not is_running and (not cached.failure or self._clock.monotonic() - cached.tried_at >= RETRY_SECONDS):
            with suppress(DwError):  # the process is stopping
                cached.fetching = self._tasks.spawn(self._fetch(cached), name="vault")

    async def _fetch(self, cached: _Cached) -> None:
        try:
            cached.key, cached.failure = WrappingKey(await unwrap(cached.wrapped)), ""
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
        cached.renewal = self._loop.call_later(cached.wrapped.cache_seconds / 2, self._renew, cached)

    def _renew(self, cached: _Cached) -> None:
        if self._clock.monotonic() < cached.wanted_until and any(one is cached for one in self._cached.values()):
            self._start_fetch(cached)


async def _transit(transit: Transit, operation: str, body: Mapping[str, str], wanted: str) -> str:
    token = transit.secret
    if transit.role_id:
        login = {"role_id": transit.role_id, "secret_id": transit.secret}
        token = await _call(transit, "auth/approle/login", login, "", ("auth", "client_token"))
    return await _call(transit, f"{transit.mount}/{operation}/{transit.key}", body, token, ("data", wanted))


async def _call(transit: Transit, path: str, body: Mapping[str, str], token: str, wanted: tuple[str, str]) -> str:
    """Returns one field of the response. Vault's own error text is left out, because S3 clients see the message."""
    headers = {"Content-Type": "application/json", "X-Vault-Token": token, "X-Vault-Namespace": transit.namespace}
    try:
        status, document = await fetch_json(
            f"{transit.address}/v1/{path}",
            json.dumps(body).encode(),
            headers={name: value for name, value in headers.items() if value},
            reach=_REACH,
            authority=transit.authority.encode(),
            seconds=CALL_SECONDS,
            bytes_max=ANSWER_BYTES_MAX,
        )
    except DwError as error:
        raise _failure(transit, error.message) from None
    if status != HTTPStatus.OK:
        raise _failure(transit, f"it returned status {status} for {path}{_MEANINGS.get(status, '')}")
    section: Any = (document or {}).get(wanted[0])
    if not isinstance(section, dict) or not isinstance(text := section.get(wanted[1]), str) or not text.isprintable():
        raise _failure(transit, f"its response to {path} has no {wanted[1]}")
    return text


_MEANINGS = {
    400: " (the key, its version or the credentials are not valid)",
    403: " (the token has expired, or its policy does not allow this)",
    404: " (no such mount)",
    503: " (it is sealed)",
}


def _fingerprint(key: bytes) -> str:
    return hmac.digest(key, b"dwd vault key 1", "sha256").hex()


def _failure(transit: Transit, why: str) -> Unavailable:
    return Unavailable(KMS_UNAVAILABLE, f"Vault at {transit.address} cannot be used: {why}")
