"""Keeps the finished requests of this process that somebody traces.

Each filter has its own buffer, for as long as a reader keeps asking for it. The daemon passes its filters to the
gateway workers with each heartbeat, and gets their requests in return. Requests are encoded in chunks, and only
the reader decodes them, because work on each single request would cost several times as much.

Invariant: while nobody traces, BUFFERS is empty, and a request does nothing but test that.
"""

import json
import secrets
from collections import deque
from collections.abc import Collection, Sequence

from dwd.base.errors import Busy
from dwd.base.frozen import frozen
from dwd.base.units import MIB

FILTERS_MAX = 8
BUFFER_BYTES = MIB
CHUNK_REQUESTS_MAX = 50
LEASE_SECONDS = 10.0
"""How long a buffer is kept after it was last read."""


@frozen
class RequestFilter:
    """Selects requests. An empty field selects all."""

    bucket: str = ""
    user: str = ""
    access_keys: frozenset[str] = frozenset()
    """The user's keys, which find the requests that were refused before the user was known."""
    status_min: int = 0
    status_max: int = 0
    seconds_min: float = 0.0

    def matches(self, bucket: str, user: str, access_key: str, status: int, seconds: float) -> bool:
        return (
            seconds >= self.seconds_min
            and self.status_min <= status <= (self.status_max or status)
            and (not self.bucket or self.bucket == bucket)
            and (not self.user or self.user == user or access_key in self.access_keys)
        )


@frozen
class Chunk:
    """Consecutive requests as a JSON array. If they were dropped, `encoded` is empty."""

    count: int
    encoded: str = ""


class RecentRequests:
    """A buffer of the newest requests, up to BUFFER_BYTES. A position is a number of requests since its start."""

    def __init__(self) -> None:
        self.id = secrets.token_hex(8)
        """Tells a reader whether its position belongs to this buffer."""
        self._unencoded: list[Sequence[object]] = []
        self._chunks: deque[tuple[int, Chunk]] = deque()
        """Each chunk follows the position at which it ends."""
        self._bytes = self._end = self._drained = 0

    def add(self, fields: Sequence[object]) -> None:
        self._unencoded.append(fields)
        if len(self._unencoded) == CHUNK_REQUESTS_MAX:
            self._encode()

    def add_chunk(self, chunk: Chunk) -> None:
        self._end += chunk.count
        if chunk.encoded:
            self._chunks.append((self._end, chunk))
            self._bytes += len(chunk.encoded)
            self._trim_to(BUFFER_BYTES)

    def read(self, after: int) -> tuple[list[Chunk], int, int]:
        """Returns the chunks after a position, how many other requests were dropped, and the next position."""
        self._encode()
        chunks = [chunk for end, chunk in self._chunks if end > after]
        return chunks, max(0, self._end - after - sum(chunk.count for chunk in chunks)), self._end

    def drain(self, bytes_max: int) -> list[Chunk]:
        """Returns the requests since the last call. Only the newest that fit into `bytes_max` keep their content."""
        self._encode()
        self._trim_to(bytes_max)
        chunks, dropped, self._drained = self.read(self._drained)
        return [Chunk(count=dropped), *chunks]

    def _encode(self) -> None:
        if requests := self._unencoded:
            self._unencoded = []
            encoded = json.dumps(requests, separators=(",", ":"), check_circular=False)
            self.add_chunk(Chunk(count=len(requests), encoded=encoded))

    def _trim_to(self, bytes_max: int) -> None:
        while self._bytes > bytes_max:
            self._bytes -= len(self._chunks.popleft()[1].encoded)


BUFFERS: dict[RequestFilter, RecentRequests] = {}
_leases: dict[RequestFilter, float] = {}
NewRequests = tuple[tuple[RequestFilter, list[Chunk]], ...]


def watch(wanted: RequestFilter, now: float) -> RecentRequests:
    """Returns the filter's buffer, and starts or extends its lease. Raises Busy."""
    if wanted not in list_filters(now):
        if len(BUFFERS) >= FILTERS_MAX:
            hint = f"stop another trace, and wait {LEASE_SECONDS:.0f} s"
            raise Busy("trace.too_many", f"{FILTERS_MAX} different traces are running already", hint=hint)
        BUFFERS[wanted] = RecentRequests()
    _leases[wanted] = now + LEASE_SECONDS
    return BUFFERS[wanted]


def list_filters(now: float) -> tuple[RequestFilter, ...]:
    """Drops the buffers whose lease has ended, and returns the remaining filters."""
    drop_ended_leases(now)
    return tuple(BUFFERS)


def drop_ended_leases(now: float) -> None:
    for ended in [wanted for wanted, until in _leases.items() if until < now]:
        del BUFFERS[ended], _leases[ended]


def adopt_filters(filters: Collection[RequestFilter]) -> None:
    """Makes a gateway worker use its daemon's filters."""
    buffers = {wanted: BUFFERS.get(wanted) or RecentRequests() for wanted in filters}
    _leases.clear()
    BUFFERS.clear()
    BUFFERS.update(buffers)


def drain_new_requests() -> NewRequests:
    return tuple((wanted, buffer.drain(BUFFER_BYTES // len(BUFFERS))) for wanted, buffer in BUFFERS.items())


def add_worker_requests(new: NewRequests) -> None:
    for wanted, chunks in new:
        for chunk in chunks if wanted in BUFFERS else ():
            BUFFERS[wanted].add_chunk(chunk)
