"""Reports a worker's requests to its daemon, so that only the daemon needs checks and observers."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterator
from functools import lru_cache
from ipaddress import ip_network
from operator import attrgetter

from dwd.base.former_paths import offer_moved_names
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.runtime.observability.metrics import Audience, counter

WAITING_MAX = 50_000
BATCH_MAX = 500
SAMPLE_EVERY = 4
_FIELDS = (
    *("id", "address", "tls_version", "action", "bucket", "key", "version", "credential", "who", "role"),
    *("presigned", "size", "code", "refused", "unproven", "notes"),
)
_values = attrgetter(*_FIELDS)

_UNSEEN = counter(
    "dwd.gateway.workers.unobserved",
    "Requests that a gateway worker completed but could not report to its daemon",
    "{request}",
    needed_by=Audience.AUDITORS,
)


class FinishedRequests:
    """The requests that a worker has finished since the last heartbeat."""

    def __init__(self) -> None:
        self._waiting = deque[tuple[object, ...]]()
        self._samples = 0

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def add(self, request: Request) -> None:
        if len(self._waiting) >= WAITING_MAX:
            _UNSEEN.add(1)
            return
        self._samples += bool(request.sample)
        sample = "" if self._samples % SAMPLE_EVERY else request.sample.hex()
        self._waiting.append((_values(request), request.effect, sample, request.whole is not None))

    def take(self) -> bytes:
        """Texts may hold bytes that are no UTF-8, which only `json` keeps."""
        return json.dumps([self._waiting.popleft() for _ in range(min(BATCH_MAX, len(self._waiting)))]).encode()


def decode_finished(encoded: bytes) -> Iterator[Request]:
    for values, effect, sample, is_part in json.loads(encoded):
        told = dict(zip(_FIELDS, values, strict=True))
        whole = Request(door=Interface.S3, id=told["id"]) if is_part else None
        yield Request(door=Interface.S3, effect=Effect(effect), sample=bytes.fromhex(sample), whole=whole, **told)


def encode_request(request: Request) -> bytes:
    """Returns all that a check may look at. Hazard: the headers and the query hold secrets."""
    rest = {"headers": dict(request.headers), "query": dict(request.query), "signature_v2": request.signature_v2}
    return json.dumps([_values(request), request.effect, rest]).encode()


def decode_request(encoded: bytes) -> Request:
    values, effect, rest = json.loads(encoded)
    return Request(door=Interface.S3, effect=Effect(effect), **dict(zip(_FIELDS, values, strict=True)), **rest)


def encode_outcome(request: Request) -> bytes:
    outcome = request.code, request.refused, request.unproven, request.size, request.version
    return json.dumps([*outcome, request.sample.hex()]).encode()


def apply_outcome(request: Request, encoded: bytes) -> None:
    request.code, refused, request.unproven, request.size, request.version, sample = json.loads(encoded)
    request.refused, request.sample = request.refused or refused, bytes.fromhex(sample)


def is_suspect(request: Request, suspects: frozenset[str]) -> bool:
    return not suspects.isdisjoint((request.address, request.credential, request.who, *_networks(request.address)))


@lru_cache(maxsize=4_096)
def _networks(address: str) -> tuple[str, ...]:
    try:
        return tuple(str(ip_network((address, bits), strict=False)) for bits in ((64, 48) if ":" in address else (24,)))
    except ValueError:
        return ()


offer_moved_names(__name__)
