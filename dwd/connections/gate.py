"""Who may be connected: limits in total and per address, deadlines and a budget of bytes for unfinished heads.

A connection is *waiting* from its acceptance to the end of its first head, and again between two requests; in between
it is *busy*. Only waiting ones may be cut. At a limit the newcomer takes the place of a waiting one: of its own address
where that is at its limit, else of the address with most connections; first one that never finished a head, the oldest
of them, then the one that rested longest. So a client that holds thousands half open costs itself its connections,
and nobody else theirs. Where all are busy the newcomer is refused.

An unfinished head has `head_seconds`, counted from the acceptance or from its first byte on a connection that was used
before. All unfinished heads together hold at most `head_bytes_total`: past it the oldest is cut.

Invariant: the sums are those of the places that were entered and not left.
"""

from __future__ import annotations

import ipaddress
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field

from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation
from dwd.base.units import KIB, MIB
from dwd.observability.metrics import Audience, counter

_REFUSED = counter(
    "dwd.connections.refused",
    "Connections turned away at a limit",
    "{connection}",
    labels=("listener",),
    needed_by=Audience.ON_CALL,
)
_CUT = counter(
    "dwd.connections.cut",
    "Waiting connections cut, by reason",
    "{connection}",
    labels=("listener", "reason"),
    needed_by=Audience.ON_CALL,
)

TIMED_OUT, CROWDED_OUT, TOO_MANY_BYTES, TOO_LARGE = "head-deadline", "limit", "head-bytes", "head-size"
STOPPING = "stopping"


@dataclass(frozen=True, slots=True, kw_only=True)
class GateLimits:
    """The limits of one listener. `head_bytes_max` is what one connection may hold unfinished, `head_bytes_total` all
    together.
    """

    connections: int = 4_096
    per_address: int = 1_024
    head_seconds: float = 15.0
    head_bytes_max: int = 64 * KIB
    head_bytes_total: int = 16 * MIB

    def __post_init__(self) -> None:
        if not 0 < self.per_address <= self.connections or self.head_bytes_max > self.head_bytes_total:
            raise InvariantViolation("an address or a head may take more than all together")


class Place:
    """One connection's place, left at once when it is cut; every method may come later than that."""

    __slots__ = ("_gate", "address", "busy", "cut", "finished", "held", "left", "since")

    def __init__(self, gate: Gate, address: str, cut: Callable[[str], None], since: float) -> None:
        self._gate = gate
        self.address = address
        self.cut = cut
        self.since = since
        """When its unfinished head began, or else when it began to rest."""
        self.busy = False
        self.finished = False
        """A head was finished on it, ever."""
        self.held = 0
        """Bytes received that no request has taken yet."""
        self.left = False

    def received(self, size: int) -> None:
        """So many bytes of heads came that no request has taken."""
        if not self.left:
            self._gate.received(self, size)

    def taken(self) -> None:
        """A request took all that was received."""
        self._gate.forget_bytes(self)

    def began(self) -> None:
        """A request is being served."""
        if not self.left:
            self._gate.began(self)

    def ended(self) -> None:
        """The request was answered; the connection is kept."""
        if not self.left:
            self._gate.ended(self)

    def leave(self) -> None:
        if not self.left:
            self._gate.leave(self)


@dataclass(slots=True)
class _Address:
    count: int = 0
    fresh: OrderedDict[int, Place] = field(default_factory=OrderedDict)
    """Never finished a head; the oldest first."""
    resting: OrderedDict[int, Place] = field(default_factory=OrderedDict)
    """Between two requests; who rested longest first."""


class Gate:
    """Says who may be connected to one listener; used on its event loop only."""

    def __init__(self, name: str, limits: GateLimits, clock: Clock) -> None:
        self.name = name
        self.limits = limits
        self.count = 0
        self.head_bytes = 0
        self._clock = clock
        self._addresses: dict[str, _Address] = {}
        self._heads: OrderedDict[int, Place] = OrderedDict()
        """Unfinished heads, the oldest first."""

    def enter(self, address: str, cut: Callable[[str], None]) -> Place | None:
        """A place for a connection from that address; None where it must be turned away."""
        key = grouped(address)
        found = self._addresses.get(key)
        if found is not None and found.count >= self.limits.per_address:
            if not self._make_room(found):
                _REFUSED.add(1, listener=self.name)
                return None
        elif self.count >= self.limits.connections:
            largest = max(self._addresses.values(), key=lambda each: each.count)
            if not (self._make_room(largest) or any(map(self._make_room, list(self._addresses.values())))):
                _REFUSED.add(1, listener=self.name)
                return None
        place = Place(self, key, cut, self._clock.monotonic())
        mine = self._addresses.setdefault(key, _Address())
        mine.count += 1
        mine.fresh[id(place)] = self._heads[id(place)] = place
        self.count += 1
        return place

    def sweep(self) -> None:
        """Cut those whose heads are overdue. To be called about once a second."""
        latest = self._clock.monotonic() - self.limits.head_seconds
        while self._heads:
            oldest = next(iter(self._heads.values()))
            if oldest.since > latest:
                return
            self._cut(oldest, TIMED_OUT)

    def cut_quiet(self, seconds: float) -> None:
        """Cuts the connections that have waited for so long, and have not begun a request."""
        latest = self._clock.monotonic() - seconds
        waiting = [place for one in self._addresses.values() for place in (*one.fresh.values(), *one.resting.values())]
        for place in waiting:
            if place.since <= latest and not place.held:
                self._cut(place, STOPPING)

    def has_resting(self) -> bool:
        """Returns whether a connection is between two requests."""
        return any(one.resting for one in self._addresses.values())

    def received(self, place: Place, size: int) -> None:
        if not place.busy and id(place) not in self._heads:
            place.since = self._clock.monotonic()
            self._heads[id(place)] = place
        place.held += size
        self.head_bytes += size
        if place.held > self.limits.head_bytes_max:
            self._cut(place, TOO_LARGE)
        while self.head_bytes > self.limits.head_bytes_total and self._heads:
            holding = (each for each in self._heads.values() if each.held)
            self._cut(next(holding, place), TOO_MANY_BYTES)

    def forget_bytes(self, place: Place) -> None:
        self.head_bytes -= place.held
        place.held = 0

    def began(self, place: Place) -> None:
        place.busy = place.finished = True
        self._set_aside(place)

    def ended(self, place: Place) -> None:
        place.busy = False
        self._addresses[place.address].resting[id(place)] = place
        place.since = self._clock.monotonic()
        if place.held:
            self._heads[id(place)] = place

    def leave(self, place: Place) -> None:
        place.left = True
        place.cut = _nothing  # it refers to the connection, which refers to its place
        self._set_aside(place)
        self.forget_bytes(place)
        self.count -= 1
        mine = self._addresses[place.address]
        mine.count -= 1
        if not mine.count:
            del self._addresses[place.address]

    def _set_aside(self, place: Place) -> None:
        """It waits no longer."""
        mine = self._addresses[place.address]
        mine.fresh.pop(id(place), None)
        mine.resting.pop(id(place), None)
        self._heads.pop(id(place), None)

    def _make_room(self, address: _Address) -> bool:
        waiting = address.fresh or address.resting
        if not waiting:
            return False
        self._cut(next(iter(waiting.values())), CROWDED_OUT)
        return True

    def _cut(self, place: Place, reason: str) -> None:
        _CUT.add(1, listener=self.name, reason=reason)
        place.cut(reason)
        place.leave()


def _nothing(_reason: str) -> None:
    """Cuts a connection that is gone."""


def grouped(address: str) -> str:
    """What counts as one address: of IPv6 the network of 64 bits, which one customer has to himself."""
    if ":" not in address:
        return address
    try:
        number = ipaddress.IPv6Address(address.partition("%")[0])
    except ValueError:
        return address
    if number.ipv4_mapped is not None:
        return str(number.ipv4_mapped)
    return str(ipaddress.IPv6Address(int(number) >> 64 << 64))
