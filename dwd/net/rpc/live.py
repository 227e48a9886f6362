"""Tracks a server's calls in progress by peer, in order to limit and terminate them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from dwd.base.errors import Busy, DwError
from dwd.net.pki.peers import Peer
from dwd.net.rpc.admission import Limits


@dataclass(slots=True, eq=False)
class LiveCall:
    """A call in progress. `ended_by` is set when the server itself ends it, before its task is cancelled."""

    peer: Peer
    task: asyncio.Task[object]
    method: str = ""
    ended_by: DwError | None = None


class LiveCalls:
    """The active calls on one event loop. Unary calls are only counted, while streams can also be terminated."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._total = 0
        self._by_peer: dict[str, int] = {}
        self._streams: dict[tuple[Peer, str], set[LiveCall]] = {}
        """The streams by peer and method. A peer may have hundreds, which a periodic sweep judges together."""

    @property
    def total(self) -> int:
        return self._total

    @property
    def stream_count(self) -> int:
        return sum(map(len, self._streams.values()))

    def counts(self, method: str) -> bool:
        """Returns whether the limits apply to calls of this method."""
        return method not in self._limits.uncounted_streams

    def add_call(self, peer: Peer) -> None:
        """Counts a new call. If a limit is reached, raises Busy and does not count the call."""
        if self._total >= self._limits.calls_max:
            raise Busy(
                "rpc.too_many_calls", f"this node has reached its limit of {self._limits.calls_max} concurrent calls"
            )
        peer_calls = self._by_peer.get(peer.name, 0)
        if peer_calls >= self._limits.calls_per_peer_max:
            raise Busy(
                "rpc.too_many_calls",
                f"{peer} has reached its limit of {self._limits.calls_per_peer_max} concurrent calls on this node",
            )
        self._total += 1
        self._by_peer[peer.name] = peer_calls + 1

    def remove_call(self, peer: Peer) -> None:
        self._total -= 1
        left = self._by_peer[peer.name] - 1
        if left:
            self._by_peer[peer.name] = left
        else:
            del self._by_peer[peer.name]

    def add_stream(self, stream: LiveCall) -> None:
        self._streams.setdefault((stream.peer, stream.method), set()).add(stream)

    def remove_stream(self, stream: LiveCall) -> None:
        alike = self._streams.get((stream.peer, stream.method), set())
        alike.discard(stream)
        if not alike:
            _ = self._streams.pop((stream.peer, stream.method), None)

    def end_streams(self, error: DwError, chosen: Callable[[Peer], bool]) -> int:
        """Ends the streams of the chosen peers with `error`, and returns their number."""
        return self.end_matching_streams(lambda stream: error if chosen(stream.peer) else None)

    def end_matching_streams(self, judge: Callable[[LiveCall], DwError | None]) -> int:
        """Ends each stream for which `judge` returns an error, and returns their number.

        `judge` sees only one of the streams that have the same peer and method.
        """
        denied = [(alike, error) for alike in self._streams.values() if (error := judge(next(iter(alike)))) is not None]
        ending = [(stream, error) for alike, error in denied for stream in alike if stream.ended_by is None]
        for stream, error in ending:
            stream.ended_by = error
            stream.task.cancel()
        return len(ending)
