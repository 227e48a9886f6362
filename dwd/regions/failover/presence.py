"""Notices that the whole region was out of service, and records its return in the control Raft group.

A node that starts, wakes from a freeze or becomes ready again cannot know whether the other nodes served meanwhile. It
therefore takes a ticket. Any node that has served without a gap confirms the ticket. If none does, the region was out
of service, and the node begins a return (`dwd.regions.failover.core.returns`).

Invariant: a node passes /health/region only after it has read the confirmation of its ticket from its own replica. The
same record holds the return, so all nodes give the same answer. An idle region writes nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import field, replace

from dwd.base import gates
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.regions.failover.core import returns
from dwd.regions.failover.core.returns import Return
from dwd.runtime.worker import Progress

GAP_SECONDS = 3.0
"""The shortest time out of service after which a load balancer may have moved the clients."""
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


@frozen
class _Ticket:
    number: int
    taken_at: float


class Presence:
    """Tracks whether this node has served without a gap. As a `Worker`, it takes and confirms tickets."""

    name = "failover.presence"
    idle_seconds = 5.0

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self.records = Records("region-service", ServiceRecord, meta=meta, clock=clock)
        self._served_at: tuple[float, int] | None = None
        """When this node was last seen in service: monotonic seconds, Unix milliseconds."""
        self._gaps = 0
        self._ticket: _Ticket | None = None
        self._is_confirmed = False

    def list_awaited(self, federation: Federation) -> list[Region]:
        """Returns the regions that this one must catch up with after an outage.

        A region that is seeding or fenced catches up in its own way, and no region waits for a fenced one.
        """
        own = federation.own
        if own.witness or own.seeding or own.state in _CLOSED or self._meta.version(CONTROL_GROUP) < gates.RETURNS:
            return []
        return [peer for peer in federation.peers() if peer.state not in _CLOSED]

    def read_local(self) -> ServiceRecord:
        """Returns the record in this node's replica."""
        return next((record.value for record in self.records.read_local(self._meta.view)), ServiceRecord())

    def is_in_service(self) -> bool:
        """Returns whether this node was ready a moment ago."""
        if self._served_at is None:
            return False
        seconds, unix_ms = self._served_at  # the monotonic clock may stop while a machine is suspended
        return max(self._clock.monotonic() - seconds, (self._clock.unix_ms() - unix_ms) / 1000) < GAP_SECONDS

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
                if (federation := self._meta.view.federation()) is not None and can_serve(federation):
                    self._note_service(federation)
                    if not self.is_confirmed() or self._has_open_tickets():
                        wake()
            await asyncio.sleep(TICK_SECONDS)

    async def work(self) -> Progress:
        """Confirms the tickets of other nodes, or takes the next step to get this node's own confirmed."""
        if self.is_confirmed():
            if self._has_open_tickets():
                await self.records.update(RECORD, self._confirm_tickets)
        elif self.is_in_service() and self._meta.freshness.is_fresh():
            await self._take_ticket()
            await self._begin_return_if_due()
        return Progress.IDLE

    def _note_service(self, federation: Federation) -> None:
        if not self.is_in_service():
            self._gaps, self._ticket, self._is_confirmed = self._gaps + 1, None, False
        self._served_at = self._clock.monotonic(), self._clock.unix_ms()
        if not self.list_awaited(federation):
            self._is_confirmed = True

    def _has_open_tickets(self) -> bool:
        record = self.read_local()
        return record.taken > record.confirmed

    def _confirm_tickets(self, stored: ServiceRecord | None) -> ServiceRecord:
        record = stored or ServiceRecord()
        return replace(record, confirmed=record.taken) if self.is_confirmed() else record

    async def _take_ticket(self) -> None:
        def take(stored: ServiceRecord | None) -> ServiceRecord:
            record = stored or ServiceRecord()
            return replace(record, taken=record.taken + 1)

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
            return ServiceRecord(taken=taken, confirmed=taken, latest=returns.begin(self._clock.unix_ms()))

        await self.records.update(RECORD, begin)
