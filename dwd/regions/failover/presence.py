"""Notices that the whole region was out of service, and records its return in the control Raft group.

A node that starts, wakes from a freeze, becomes ready again or regains its uplink cannot know whether the other nodes
served meanwhile. It therefore takes a ticket. Any node that has served without a gap confirms the ticket. If none does,
the region was out of service, and the node begins a return (`dwd.regions.failover.core.returns`).

Invariant: a node passes /health/region only after it has read the confirmation of its ticket from its own replica. The
same record holds the return, so all nodes give the same answer. An idle region writes nothing.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field, replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.regions.failover.core import returns
from dwd.regions.failover.core.balancer_probes import BalancerProbes
from dwd.regions.failover.core.returns import Return
from dwd.regions.failover.isolation import Isolation
from dwd.runtime.clock import read_boot_seconds
from dwd.runtime.worker import Progress

GAP_SECONDS = 3.0
"""The shortest time out of service after which a load balancer may have moved the clients."""
BRIEF_SECONDS = 10.0
"""A shorter gap begins a return with a time limit."""
TICK_SECONDS = 0.25
CONFIRM_SECONDS = 2.0
"""How long a node waits for another node to confirm its ticket."""
RECORD = "latest"
_CLOSED = frozenset({RegionState.FENCED, RegionState.REMOVED})


@frozen
class ServiceRecord:
    """The number of the last ticket that was taken and confirmed, and the region's latest return."""

    taken: int = 0
    confirmed: int = 0
    latest: Return = field(default_factory=Return)
    taken_after_cut: int = 0
    """The last ticket of a node whose uplink was cut. Only a node that a load balancer reaches can confirm it."""


@frozen
class _Ticket:
    number: int
    taken_at: float


class Presence:
    """Tracks whether this node has served without a gap. As a `Worker`, it takes and confirms tickets."""

    name = "failover.presence"
    idle_seconds = 5.0

    def __init__(self, meta: MetaClient, clock: Clock, uptime: Callable[[], float] = read_boot_seconds) -> None:
        """`uptime` measures the gaps. Unlike the monotonic clock, it runs on while the machine is suspended."""
        self._meta, self._clock, self._uptime = meta, clock, uptime
        self._isolation, self._probes = Isolation(meta.view, clock), BalancerProbes()
        self.records = Records("region-service", ServiceRecord, meta=meta, clock=clock)
        self._served_at = self._confirmed_at = -math.inf
        """When this node was last seen in service, and when with its ticket confirmed."""
        self._gap_seconds = math.inf
        self._was_cut = False
        self._gaps = 0
        self._ticket: _Ticket | None = None
        self._is_confirmed = False

    def list_awaited(self, federation: Federation) -> list[Region]:
        """Returns the regions that this one must catch up with after an outage.

        A region that is seeding or fenced catches up in its own way, and no region waits for a fenced one.
        """
        own = federation.own
        if own.witness or own.seeding or own.state in _CLOSED:
            return []
        return [peer for peer in federation.peers() if peer.state not in _CLOSED]

    def read_local(self) -> ServiceRecord:
        """Returns the record in this node's replica."""
        return next((record.value for record in self.records.read_local(self._meta.view)), ServiceRecord())

    def is_in_service(self) -> bool:
        """Returns whether this node was ready a moment ago."""
        return self._uptime() - self._served_at < GAP_SECONDS

    def note_probe(self) -> None:
        """Notes a request for /health/region."""
        self._probes.note_probe(self._uptime())

    async def is_served_by_another_node(self) -> bool:
        """Returns whether some node is in service, which it shows by confirming a ticket. Raises as `Records` does."""
        deadline, record = self._clock.monotonic() + CONFIRM_SECONDS, self.read_local()
        if record.taken <= record.confirmed:
            record = await self.records.update(RECORD, _add_ticket)
        while self.read_local().confirmed < record.taken:
            if self._clock.monotonic() >= deadline:
                return False
            await asyncio.sleep(TICK_SECONDS)
        return True

    def is_confirmed(self) -> bool:
        """Returns whether the stored return accounts for every outage of the region so far."""
        if not self._is_confirmed and self._ticket is not None:
            self._is_confirmed = self.read_local().confirmed >= self._ticket.number
        return self._is_confirmed and self.is_in_service()

    async def watch(self, can_serve: Callable[[Federation], bool], wake: Callable[[], None]) -> None:
        """Notes when this node can serve, and calls `wake` when `work` is due.

        This is not part of `work`, because a slow write or a paused worker must not look like a gap in service.
        """
        while True:
            with suppress(DwError):  # the replica is being replaced, so the node does not serve
                federation = self._meta.view.federation()
                if federation is not None and not self._check_cut(federation) and can_serve(federation):
                    self._note_service(federation)
                    if not self.is_confirmed() or self._can_confirm(self.read_local()):
                        wake()
            await asyncio.sleep(TICK_SECONDS)

    async def work(self) -> Progress:
        """Confirms the tickets of other nodes, or takes the next step to get this node's own confirmed."""
        if self.is_confirmed():
            if self._can_confirm(self.read_local()):
                await self.records.update(RECORD, self._confirm_tickets)
        elif self.is_in_service() and self._meta.freshness.is_fresh():
            await self._take_ticket()
            await self._begin_return_if_due()
        return Progress.IDLE

    def _check_cut(self, federation: Federation) -> bool:
        """Returns whether the uplink is cut. The gap in service then dates from the last probe."""
        peers = self.list_awaited(federation)
        reaches_peer = not peers or self._isolation.reaches_any(federation, peers)
        if is_cut := self._probes.check_cut(self._uptime(), reaches_peer=reaches_peer):
            self._served_at, self._was_cut = -math.inf, True
            self._confirmed_at = min(self._confirmed_at, self._probes.last_at)
        return is_cut

    def _note_service(self, federation: Federation) -> None:
        now = self._uptime()
        if not self.is_in_service():
            self._gaps, self._ticket, self._is_confirmed = self._gaps + 1, None, False
            self._gap_seconds = now - self._confirmed_at
        self._served_at = now
        if not self.list_awaited(federation):
            self._is_confirmed = True
        if self.is_confirmed():
            self._confirmed_at, self._was_cut = now, False

    def _can_confirm(self, record: ServiceRecord) -> bool:
        """Returns whether there are open tickets, and this node knows that the region served meanwhile."""
        would_notice = record.taken_after_cut <= record.confirmed or self._probes.are_arriving(self._uptime())
        return record.taken > record.confirmed and would_notice and self.is_confirmed()

    def _confirm_tickets(self, stored: ServiceRecord | None) -> ServiceRecord:
        record = stored or ServiceRecord()
        return replace(record, confirmed=record.taken) if self._can_confirm(record) else record

    async def _take_ticket(self) -> None:
        def take(stored: ServiceRecord | None) -> ServiceRecord:
            record = _add_ticket(stored)
            return replace(record, taken_after_cut=record.taken) if self._was_cut else record

        if self._ticket is None:
            gaps, record = self._gaps, await self.records.update(RECORD, take)
            if gaps == self._gaps:
                self._ticket = _Ticket(number=record.taken, taken_at=self._clock.monotonic())

    async def _begin_return_if_due(self) -> None:
        wait_seconds = CONFIRM_SECONDS if len(self._meta.view.topology().nodes) > 1 else 0
        if (ticket := self._ticket) is None or self._clock.monotonic() - ticket.taken_at < wait_seconds:
            return

        def begin(stored: ServiceRecord | None) -> ServiceRecord:
            record = stored or ServiceRecord()
            if record.confirmed >= ticket.number:
                return record
            taken = max(record.taken, ticket.number)
            briefly_after = record.latest if self._gap_seconds < BRIEF_SECONDS else None
            latest = returns.begin(self._clock.unix_ms(), briefly_after=briefly_after)
            return ServiceRecord(taken=taken, confirmed=taken, latest=latest)

        await self.records.update(RECORD, begin)


def _add_ticket(stored: ServiceRecord | None) -> ServiceRecord:
    record = stored or ServiceRecord()
    return replace(record, taken=record.taken + 1)
