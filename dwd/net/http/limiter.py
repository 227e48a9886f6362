"""Limits connections in total and per address, and bounds the time and memory of unfinished request heads.

A *head* is a request line with its headers. A connection is *waiting* until its first head is complete, and again
between requests. Otherwise it is *busy*.

At a limit, a new connection evicts an existing one. If none can be evicted, the new connection is refused. A busy
connection that has nearly stalled is evicted first. Otherwise a waiting connection is chosen in two steps:

1. The limiter picks the new connection's address if that is at the per-address limit, or else the address with the
   most connections. So a client with thousands of half-open connections loses only its own.
2. Within that address, the oldest connection that never completed a head goes first. Next are connections that have had
   their last response, and then the one that has been idle longest.

While most connections are busy, a grace period protects connections that have only just begun to wait. Without it, a
burst of connections would evict each other before any was answered. A connection that has had its last response gets no
grace period. On a TLS listener, handshakes alone can reach the limit. There a grace period always applies, except to
addresses with many connections.

A head must be complete within `head_seconds`, counted from the accept, or from its first byte on a reused connection.
All unfinished heads together hold at most `head_bytes_total`. Beyond that, the oldest head's connection is closed.

Invariant: each admitted connection has a `Permit`. The limiter's counts of connections and bytes always equal the sums
over the permits that are not yet released.
"""

import ipaddress
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field

from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.units import KIB, MIB
from dwd.net.http.proxies import Sender
from dwd.runtime.observability.metrics import Audience, counter

_REFUSED = counter(
    "dwd.connections.refused",
    "Connections rejected at a limit",
    "{connection}",
    labels=("listener",),
    needed_by=Audience.ON_CALL,
)
_CUT = counter(
    "dwd.connections.cut",
    "Waiting connections that were closed, by reason",
    "{connection}",
    labels=("listener", "reason"),
    needed_by=Audience.ON_CALL,
)

TIMED_OUT, CROWDED_OUT, TOO_MANY_BYTES, TOO_LARGE = "head-deadline", "limit", "head-bytes", "head-size"
STOPPING, TOO_SLOW = "stopping", "slow"
GRACE_SECONDS = 2.0
"""While most connections are busy, a waiting connection is safe from eviction for this long."""
TLS_GRACE_SECONDS, TLS_GRACE_SHARE = 5.0, 8
"""How long a waiting connection on a TLS listener is safe from eviction.

It applies only to addresses that hold at most 1/TLS_GRACE_SHARE of the connection limit.
"""
SEARCH_PAUSE_SECONDS = 10e-6
"""If a search finds no connection to evict, the next search is delayed by this long for each connected address."""


@frozen
class ConnectionLimits:
    """The limits of one listener.

    `head_bytes_max` bounds one connection's incomplete request headers. `head_bytes_total` bounds their sum over all
    connections.
    """

    connections: int = 4_096
    per_address: int = 1_024
    head_seconds: float = 15.0
    head_bytes_max: int = 64 * KIB
    head_bytes_total: int = 16 * MIB
    transfers: int = 3_072
    """The maximum number of large uploads and downloads in progress."""
    bytes_per_second_min: int = KIB
    """The minimum transfer rate of a client. When a limit is reached, slower requests may be aborted."""

    def __post_init__(self) -> None:
        if not 0 < self.per_address <= self.connections or self.head_bytes_max > self.head_bytes_total:
            raise InvariantViolation("a per-address or per-request limit exceeds the total limit")


class Permit:
    """One connection's slot in a `ConnectionLimiter`.

    Evicting the connection releases the permit at once. All methods remain safe to call after that.
    """

    __slots__ = ("_limiter", "address", "busy", "cut", "finished", "held", "is_closing", "left", "proxied", "since")

    def __init__(self, gate: ConnectionLimiter, address: str, cut: Callable[[str], None], since: float) -> None:
        self._limiter = gate
        self.address = address
        self.cut = cut
        self.since = since
        """When the connection's unfinished request head began, or else when the connection became idle."""
        self.busy = False
        self.finished = False
        """Whether the connection has ever sent a complete request head."""
        self.held = 0
        """The number of bytes received that are not yet part of a request being handled."""
        self.is_closing = False
        """Whether the connection has had its last response, and only discards the rest of a refused body."""
        self.left = False
        self.proxied: Sender | None = None
        """The real client, if a proxy named it in a PROXY protocol header."""

    def add_head_bytes(self, size: int) -> None:
        """Adds `size` to the connection's count of buffered header bytes, which no request has consumed yet."""
        if not self.left:
            self._limiter.add_head_bytes(self, size)

    def taken(self) -> None:
        """Resets the count of buffered header bytes, because a request has consumed them all."""
        self._limiter.release_head_bytes(self)

    def mark_busy(self) -> None:
        if not self.left:
            self._limiter.mark_busy(self)

    def mark_idle(self) -> None:
        """Marks the connection as idle after a response."""
        if not self.left:
            self._limiter.mark_idle(self)

    def release_as_too_slow(self) -> None:
        """Releases the permit of a busy connection that is closed for being too slow."""
        _CUT.add(1, listener=self._limiter.name, reason=TOO_SLOW)
        self.release()

    def release(self) -> None:
        if not self.left:
            self._limiter.release(self)


@dataclass(slots=True)
class _Address:
    count: int = 0
    fresh: OrderedDict[int, Permit] = field(default_factory=OrderedDict)
    """The connections that never completed a head, oldest first."""
    resting: OrderedDict[int, Permit] = field(default_factory=OrderedDict)
    """The connections between two requests, longest idle first."""
    closing: OrderedDict[int, Permit] = field(default_factory=OrderedDict)
    """The idle connections whose final response has been sent, oldest first."""


class ConnectionLimiter:
    """Admits and evicts the connections of one listener. Use it only on that listener's event loop."""

    def __init__(self, name: str, limits: ConnectionLimits, clock: Clock) -> None:
        self.name = name
        self.limits = limits
        self.count = 0
        self.busy = 0
        self.head_bytes = 0
        self.has_tls = False
        self._search_at = float("-inf")
        self.shed_slowest: Callable[[str], bool] = lambda _address: False
        """A callback that closes one nearly stalled connection, and returns whether it found one.

        Its argument restricts the choice to one client address. An empty string allows any address.
        """
        self._clock = clock
        self._addresses: dict[str, _Address] = {}
        self._heads: OrderedDict[int, Permit] = OrderedDict()
        """The connections whose request headers are still incomplete, oldest first."""

    def admit(self, address: str, cut: Callable[[str], None], *, is_proxy: bool = False) -> Permit | None:
        """Returns a permit for a connection from the address, or None if it must be refused.

        A proxy stands for many clients, so only the total limits it.
        """
        key = grouped(address)
        existing = self._addresses.get(key)
        if existing is not None and not is_proxy and existing.count >= self.limits.per_address:
            if not (self.shed_slowest(key) or self._evict_from_address(existing)):
                self.count_refusal()
                return None
        elif self.count >= self.limits.connections and not (self.shed_slowest("") or self._evict_from_any_address()):
            self.count_refusal()
            return None
        permit = Permit(self, key, cut, self._clock.monotonic())
        peer = self._addresses.setdefault(key, _Address())
        peer.count += 1
        peer.fresh[id(permit)] = self._heads[id(permit)] = permit
        self.count += 1
        return permit

    def count_refusal(self) -> None:
        _REFUSED.add(1, listener=self.name)

    def close_overdue(self) -> None:
        """Closes the connections whose request headers are overdue. Call it about once a second."""
        latest = self._clock.monotonic() - self.limits.head_seconds
        while self._heads:
            oldest = next(iter(self._heads.values()))
            if oldest.since > latest:
                return
            self._evict(oldest, TIMED_OUT)

    def close_idle(self, seconds: float) -> None:
        """Closes the connections that have been idle for `seconds` and have not begun a request."""
        cutoff = self._clock.monotonic() - seconds
        waiting = [
            permit for peer in self._addresses.values() for permit in (*peer.fresh.values(), *peer.resting.values())
        ]
        for permit in waiting:
            if permit.since <= cutoff and not permit.held:
                self._evict(permit, STOPPING)

    def has_idle_connections(self) -> bool:
        """Returns whether a connection is between two requests."""
        return any(peer.resting for peer in self._addresses.values())

    def add_head_bytes(self, place: Permit, size: int) -> None:
        """Counts `size` more buffered header bytes for a connection, and evicts connections if a limit is exceeded."""
        if not place.busy and id(place) not in self._heads:
            place.since = self._clock.monotonic()
            self._heads[id(place)] = place
        place.held += size
        self.head_bytes += size
        if place.held > self.limits.head_bytes_max:
            self._evict(place, TOO_LARGE)
        while self.head_bytes > self.limits.head_bytes_total and self._heads:
            holding = (permit for permit in self._heads.values() if permit.held)
            self._evict(next(holding, place), TOO_MANY_BYTES)

    def release_head_bytes(self, place: Permit) -> None:
        self.head_bytes -= place.held
        place.held = 0

    def mark_busy(self, place: Permit) -> None:
        self.busy += not place.busy
        place.busy = place.finished = True
        self._remove_from_waiting(place)

    def mark_idle(self, place: Permit) -> None:
        self.busy -= place.busy
        place.busy = False
        self._addresses[place.address].resting[id(place)] = place
        if place.is_closing:
            self._addresses[place.address].closing[id(place)] = place
        place.since = self._clock.monotonic()
        if place.held:
            self._heads[id(place)] = place

    def release(self, place: Permit) -> None:
        place.left = True
        place.cut = _ignore_cut  # it refers to the connection, which refers to its permit
        self._remove_from_waiting(place)
        self.release_head_bytes(place)
        self.count -= 1
        self.busy -= place.busy
        peer = self._addresses[place.address]
        peer.count -= 1
        if not peer.count:
            del self._addresses[place.address]

    def _remove_from_waiting(self, permit: Permit) -> None:
        peer = self._addresses[permit.address]
        peer.fresh.pop(id(permit), None)
        peer.resting.pop(id(permit), None)
        peer.closing.pop(id(permit), None)
        self._heads.pop(id(permit), None)

    def _evict_from_any_address(self) -> bool:
        now = self._clock.monotonic()
        if self.busy == self.count or now < self._search_at:
            return False
        largest = max(self._addresses.values(), key=lambda address: address.count)
        if any(map(self._evict_from_address, (largest, *self._addresses.values()))):
            return True
        self._search_at = now + SEARCH_PAUSE_SECONDS * len(self._addresses)
        return False

    def _evict_from_address(self, address: _Address) -> bool:
        for waiting in filter(None, (address.fresh, address.closing, address.resting)):
            oldest = next(iter(waiting.values()))
            if oldest.is_closing or self._clock.monotonic() - oldest.since >= self._choose_grace_seconds(address):
                self._evict(oldest, CROWDED_OUT)
                return True
        return False

    def _choose_grace_seconds(self, address: _Address) -> float:
        is_small = (
            address.count < self.limits.per_address and address.count * TLS_GRACE_SHARE <= self.limits.connections
        )
        if self.has_tls and is_small:
            return TLS_GRACE_SECONDS
        return GRACE_SECONDS if 2 * self.busy > self.count else 0.0

    def _evict(self, permit: Permit, reason: str) -> None:
        _CUT.add(1, listener=self.name, reason=reason)
        permit.cut(reason)
        permit.release()


def _ignore_cut(_reason: str) -> None:
    """Does nothing. It replaces the `cut` callback of a released permit."""


def grouped(address: str) -> str:
    """Returns the key for the per-address limit. For IPv6 this is the /64 network, which belongs to one customer."""
    if ":" not in address:
        return address
    try:
        number = ipaddress.IPv6Address(address.partition("%")[0])
    except ValueError:
        return address
    if number.ipv4_mapped is not None:
        return str(number.ipv4_mapped)
    return str(ipaddress.IPv6Address(int(number) >> 64 << 64))
