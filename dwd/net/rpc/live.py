"""Tracks a server's calls in progress by peer, in order to limit and terminate them."""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from dwd.base.connection_shares import NO_ROOM, count_bulk_connections
from dwd.base.errors import Busy, DwError, Unavailable
from dwd.net.pki.peers import Peer
from dwd.net.rpc.admission import Limits

STREAMS_A_PEER = 8
"""An upper bound on the streams that another daemon keeps open: for Raft, metadata and fragments."""
STREAMS_A_CONNECTION = 2
"""The fragment streams that a child process of another node runs over gRPC if it gets no bulk socket."""


@dataclass(slots=True, eq=False)
class LiveCall:
    """A call in progress. `ended_by` is set when the server itself ends it, before its task is cancelled."""

    peer: Peer
    task: asyncio.Task[object]
    method: str = ""
    ended_by: DwError | None = None
    connection: str = ""


class LiveCalls:
    """The active calls on one event loop. Unary calls are only counted, while streams can also be terminated."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._total = 0
        self._by_peer: dict[str, int] = {}
        self._streams: dict[tuple[Peer, str], set[LiveCall]] = {}
        """The streams by peer and method. A peer may have hundreds, which a periodic sweep judges together."""
        self._bulk_connections = Counter[str]()
        """The number of bulk streams on each connection that has any, by the caller's address and port."""
        self._bulk_calls = 0
        """The bulk streams that count toward the limit of calls."""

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
        if self._total >= self._limits.calls_max and self._total >= (limit := self._compute_calls_max()):
            raise Busy("rpc.too_many_calls", f"this node has reached its limit of {limit} concurrent calls")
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
        """Tracks a stream. Raises Busy or Unavailable instead if bulk data would take more than its share."""
        if stream.method in self._limits.bulk_streams:
            self._require_room_for_bulk(stream)
            self._bulk_connections[stream.connection] += 1
            self._bulk_calls += self.counts(stream.method)
        self._streams.setdefault((stream.peer, stream.method), set()).add(stream)

    def remove_stream(self, stream: LiveCall) -> None:
        alike = self._streams.get((stream.peer, stream.method), set())
        if stream in alike and stream.method in self._limits.bulk_streams:
            self._bulk_calls -= self.counts(stream.method)
            self._bulk_connections[stream.connection] -= 1
            if not self._bulk_connections[stream.connection]:
                del self._bulk_connections[stream.connection]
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

    def _require_room_for_bulk(self, stream: LiveCall) -> None:
        if stream.connection not in self._bulk_connections:
            allowed = count_bulk_connections(self._limits.connections_max, self._count_peers())
            if len(self._bulk_connections) >= allowed:
                message = f"this node has reached its limit of {allowed} gRPC connections for object data"
                raise Unavailable(NO_ROOM, message, hint="run `dwctl doctor`")
        calls_max = self._compute_calls_max() - self._limits.calls_max // 4
        if self.counts(stream.method) and self._bulk_calls >= calls_max:
            raise Busy("rpc.too_many_calls", f"this node has reached its limit of {calls_max} streams of object data")

    def _compute_calls_max(self) -> int:
        streams = STREAMS_A_PEER * self._count_peers() + STREAMS_A_CONNECTION * len(self._bulk_connections)
        return self._limits.calls_max + (streams if self._limits.calls_grow else 0)

    def _count_peers(self) -> int:
        return self._limits.count_peers() if self._limits.count_peers else 0
