"""Whether this region takes a write now, later or not at all.

A planned failover closes the region for a moment and opens it again. Writes wait for that, so that none fails.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from dwd.base.clock import Clock
from dwd.base.errors import OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.regions import REGION_CLOSED, region_closed
from dwd.meta.view import ControlView
from dwd.objects.regions_port import DRAFTED_FIELD, Lease

T = TypeVar("T")

HOLD_SECONDS_MAX = 20.0
"""Less than clients wait for an answer. Their retries cover the rest of the minute that a switch may take."""
LOOK_SECONDS = 0.05
GATE_SECONDS = 0.25
"""The delay between tries at a shard that is still closed, although the federation config has opened the region."""


@frozen(kw_only=False)
class RegionGate:
    """Every method raises Unavailable geo.region_closed. Outside of a federation none does."""

    view: ControlView
    clock: Clock
    lease: Lease | None

    def require_open(self) -> None:
        """Passes during a switch too. That spares storing a body in vain; the shards have the last word."""
        if (federation := self.view.federation()) is not None:
            self.require_lease()
            if not federation.own.takes_writes and not federation.is_switching():
                raise region_closed(federation.why_closed())

    def require_lease(self) -> None:
        """Comes before acknowledging again a write that was made earlier."""
        if why := self._why_lapsed():
            raise region_closed(why)

    async def await_open(self, *, deadline: float) -> None:
        """Waits for a switch to end."""
        await self._await_open(self._hold_until(deadline))

    async def write(self, commit: Callable[[], Awaitable[T]], *, deadline: float) -> T:
        """Commits once the region is open. Raises OutcomeUnknown where the region's lease has ended meanwhile."""
        until = self._hold_until(deadline)
        while True:
            await self._await_open(until)
            try:
                written = await commit()
            except Unavailable as error:
                if error.code != REGION_CLOSED or DRAFTED_FIELD in error.fields or self.clock.monotonic() >= until:
                    raise
                await asyncio.sleep(GATE_SECONDS)
            else:
                if why := self._why_lapsed():
                    raise OutcomeUnknown("geo.lease_ended", why, hint="write to another region")
                return written

    async def _await_open(self, until: float) -> None:
        self.require_open()
        while (federation := self.view.federation()) is not None and not federation.own.takes_writes:
            if self.clock.monotonic() >= until:
                raise region_closed(federation.why_closed())
            await asyncio.sleep(LOOK_SECONDS)
            self.require_open()

    def _hold_until(self, deadline: float) -> float:
        return min(self.clock.monotonic() + HOLD_SECONDS_MAX, deadline - GATE_SECONDS)

    def _why_lapsed(self) -> str:
        federation = self.view.federation()
        return "" if federation is None or self.lease is None else self.lease.why_lapsed(federation)
