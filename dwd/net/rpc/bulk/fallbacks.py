"""Counts the streams that lack a bulk socket, by peer and cause. Their data passes through the peer's daemon."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum

from dwd.base.ids import NodeId, hex_id, parse_hex_id
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience


class Cause(StrEnum):
    """Why no bulk socket was opened. The values appear in metrics, and in reports that other nodes read."""

    MODE = "mode"
    """The peer has another value of `[rpc] bulk`."""
    OWN_LIMIT = "own-limit"
    """This process has opened as many bulk sockets as it may."""
    PEER_LIMIT = "peer-limit"
    """The peer serves as many bulk sockets as it may."""
    PORT = "port"
    """The connection to the peer's bulk port, or its handshake, failed."""
    ROUTE = "route"
    """The peer is reached only through a tunnel."""


_FALLBACKS = metrics.gauge(
    "dwd.rpc.bulk.fallbacks",
    "Streams for fragments that lack a bulk socket, by cause: mode, own-limit, peer-limit, port, route",
    "{stream}",
    labels=("peer", "cause"),
    needed_by=Audience.ON_CALL,
)
_streams: Counter[tuple[NodeId, Cause]] = Counter()


@contextmanager
def count_fallback(node: NodeId, cause: Cause) -> Iterator[None]:
    """Counts one stream as lacking a bulk socket, until the block exits."""
    _streams[node, cause] += 1
    try:
        yield
    finally:
        _streams[node, cause] -= 1
        if not _streams[node, cause]:
            del _streams[node, cause]


def read_fallbacks() -> Counter[tuple[NodeId, str]]:
    """Returns the streams by peer and cause, of this process and of the child processes that report to it."""
    streams: Counter[tuple[NodeId, str]] = Counter()
    for count, key in _FALLBACKS.readings():
        labels = dict(key)
        streams[NodeId(parse_hex_id(str(labels["peer"]))), str(labels["cause"])] += int(count)
    return streams


def _measure() -> metrics.Reading:
    return [(count, {"peer": hex_id(node), "cause": cause.value}) for (node, cause), count in list(_streams.items())]


_ = _FALLBACKS.watch(_measure)
