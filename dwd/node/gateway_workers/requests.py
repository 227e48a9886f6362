"""Reports a gateway worker's requests to its daemon, so that only the daemon needs middleware checks and observers.

Requests for objects are summed by caller, bucket, action and outcome. Refused requests are reported one by one, because
the audit log records each of them.

Invariant: ransomware detection tracks a sample of the objects, and the daemon sees their reads and writes in the
original order. The order matters: a read and then an overwrite is a sign of ransomware, but a write and then a read is
not. Each also carries its time, by which the daemon orders it among the requests of other processes.
"""

import json
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from ipaddress import ip_network
from operator import attrgetter

from dwd.features.intrusion.core.activity import Overwrites, looks_encrypted
from dwd.net.middleware.request import OF_OBJECTS, Effect, Interface, Request
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.metrics import Audience, counter

WAITING_MAX = 50_000
BATCH_MAX = 500
"""The most entries in one batch. Each request record and each object tracked for ransomware counts as one entry."""
FOLLOWED_MAX = 100
"""The most objects that one aggregate record lists for ransomware detection. Further requests start a new record."""
SAMPLE_EVERY = 4
"""Of the requests that are reported one by one, only one in this many includes the first bytes of its data."""
_FIELDS = (
    *("id", "address", "tls_version", "action", "bucket", "key", "version", "credential", "who", "role"),
    *("presigned", "size", "code", "refused", "unproven", "notes"),
)
_values = attrgetter(*_FIELDS)
_summed_by = attrgetter("address", "action", "effect", "bucket", "credential", "who", "role", "presigned", "code")

_UNSEEN = counter(
    "dwd.gateway.workers.unobserved",
    "Requests that a gateway worker completed but could not report to its daemon",
    "{request}",
    needed_by=Audience.AUDITORS,
)


@dataclass(slots=True)
class _Record:
    """One request, or an aggregate that has the `values` of its first request.

    `sample` is the first bytes of the request's data, in hex. `followed` has a sample and a time for each tracked key.
    """

    values: tuple[object, ...]
    effect: Effect
    is_part: bool
    size: int
    count: int = 1
    sample: str = ""
    followed: dict[str, tuple[str, float]] | None = None


_columns = attrgetter("values", "effect", "is_part", "size", "count", "sample", "followed")


class FinishedRequests:
    """The requests that a worker has finished since the last heartbeat."""

    def __init__(self) -> None:
        self._clock = SystemClock()  # all processes of a machine share its monotonic time
        self._waiting = deque[_Record]()
        self._entries = self._samples = 0
        self._overwrites: Overwrites | None = None
        self._open_sums: dict[object, _Record] = {}
        self._effects: dict[str, Effect] = {}
        """The effect, such as a read or write, on each tracked object key in the aggregates that can still grow."""

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def set_sampling_secret(self, sampling_secret: bytes) -> None:
        """Sets the daemon's `Middleware.sampling_secret`, which selects the objects to track."""
        self._overwrites = Overwrites(sampling_secret) if sampling_secret else None

    def add(self, request: Request) -> None:
        if self._entries >= WAITING_MAX:
            _UNSEEN.add(1)
        elif self._overwrites is None or request.refused or request.unproven or request.effect not in OF_OBJECTS:
            self._samples += bool(request.sample)
            self._append(request).sample = "" if self._samples % SAMPLE_EVERY else request.sample.hex()
        else:
            self._add_to_aggregate(request, is_followed=_may_show_ransomware(request, self._overwrites))

    def pop_batch(self) -> bytes:
        """Removes and encodes the next batch. It uses `json`, which preserves strings with invalid UTF-8."""
        self._close_aggregates()
        rows, entries_left = [], max(0, self._entries - BATCH_MAX)
        while self._entries > entries_left:
            record = self._waiting.popleft()
            self._entries -= 1 + len(record.followed or ())
            rows.append(_columns(record))
        return json.dumps(rows).encode()

    def _add_to_aggregate(self, request: Request, *, is_followed: bool) -> None:
        if is_followed:
            if self._effects.get(request.key, request.effect) is not request.effect:
                self._close_aggregates()
            self._effects[request.key] = request.effect
        kind = _summed_by(request), request.whole is None
        record = self._open_sums.get(kind)
        if record is None or record.followed is None or len(record.followed) >= FOLLOWED_MAX:
            record = self._open_sums[kind] = self._append(request)
            record.followed = {}
        else:
            record.count += 1
            record.size += request.size
        if is_followed and (request.effect is Effect.WRITE or request.key not in record.followed):
            self._entries += request.key not in record.followed
            record.followed[request.key] = request.sample.hex(), self._clock.monotonic()

    def _append(self, request: Request) -> _Record:
        record = _Record(_values(request), request.effect, request.whole is not None, request.size)
        self._waiting.append(record)
        self._entries += 1
        return record

    def _close_aggregates(self) -> None:
        self._open_sums, self._effects = {}, {}


def _may_show_ransomware(request: Request, overwrites: Overwrites) -> bool:
    if request.code or not overwrites.is_tracked(request.key):
        return False
    return request.size > 0 if request.effect is Effect.READ else looks_encrypted(request.sample)


def decode_finished(encoded: bytes) -> Iterator[Request]:
    for values, effect, is_part, size, count, sample, followed in json.loads(encoded):
        request = Request(door=Interface.S3, effect=Effect(effect), **dict(zip(_FIELDS, values, strict=True)))
        request.size, request.count, request.sample = size, count, bytes.fromhex(sample)
        if is_part:
            request.whole = Request(door=Interface.S3, id=request.id)
        if followed is not None:
            request.followed = {key: bytes.fromhex(start) for key, (start, _) in followed.items()}
            request.followed_at = {key: at for key, (_, at) in followed.items()}
        yield request


def encode_request(request: Request) -> bytes:
    """Encodes everything that a check may inspect. Hazard: the headers and the query contain secrets."""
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
    return not suspects.isdisjoint((request.address, request.credential, request.who, *_list_networks(request.address)))


@lru_cache(maxsize=4_096)
def _list_networks(address: str) -> tuple[str, ...]:
    try:
        return tuple(str(ip_network((address, bits), strict=False)) for bits in ((64, 48) if ":" in address else (24,)))
    except ValueError:
        return ()
