"""Keeps the finished requests of this process that somebody traces, as lines of JSON.

Each filter has its own buffer, for as long as a reader keeps asking for it. The daemon passes its filters to the
gateway workers with each heartbeat, and gets their lines in return.

Invariant: while nobody traces, BUFFERS is empty, and a request does nothing but test that.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable

from dwd.base.errors import Busy
from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.runtime.observability.recent_lines import Batch, RecentLines

FILTERS_MAX = 8
BUFFER_BYTES = MIB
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
            and self.bucket in {"", bucket}
            and (self.user in {"", user} or access_key in self.access_keys)
        )


BUFFERS: dict[RequestFilter, RecentLines] = {}
_leases: dict[RequestFilter, float] = {}
NewRequests = tuple[tuple[RequestFilter, Batch], ...]


def watch(wanted: RequestFilter, now: float) -> RecentLines:
    """Returns the filter's buffer, and starts or extends its lease. Raises Busy."""
    if wanted not in list_filters(now):
        if len(BUFFERS) >= FILTERS_MAX:
            hint = f"stop another trace, and wait {LEASE_SECONDS:.0f} s"
            raise Busy("trace.too_many", f"{FILTERS_MAX} different traces are running already", hint=hint)
        BUFFERS[wanted] = RecentLines(BUFFER_BYTES)
    _leases[wanted] = now + LEASE_SECONDS
    return BUFFERS[wanted]


def list_filters(now: float) -> tuple[RequestFilter, ...]:
    """Drops the buffers whose lease has ended, and returns the remaining filters."""
    for ended in [wanted for wanted in BUFFERS if _leases.get(wanted, math.inf) < now]:
        del BUFFERS[ended], _leases[ended]
    return tuple(BUFFERS)


def adopt_filters(filters: Collection[RequestFilter]) -> None:
    """Makes a gateway worker use its daemon's filters."""
    buffers = {wanted: BUFFERS.get(wanted) or RecentLines(BUFFER_BYTES) for wanted in filters}
    BUFFERS.clear()
    BUFFERS.update(buffers)


def drain_new_requests() -> NewRequests:
    return tuple((wanted, buffer.drain(BUFFER_BYTES // len(BUFFERS))) for wanted, buffer in BUFFERS.items())


def add_worker_requests(new: Iterable[tuple[RequestFilter, Batch]]) -> None:
    for wanted, batch in new:
        if wanted in BUFFERS:
            BUFFERS[wanted].extend(batch)
