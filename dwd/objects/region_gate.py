"""Decides whether this region accepts, delays or rejects a write.

A planned failover closes the region to writes for a moment, and then opens it again. Writes that arrive meanwhile wait
instead of failing.
"""

import asyncio
from collections.abc import Awaitable, Callable

from dwd.base.clock import Clock
from dwd.base.errors import OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.base.regions import REGION_CLOSED, region_closed_error
from dwd.meta.view import ControlView
from dwd.objects.regions_port import DRAFTED_FIELD, Lease

HOLD_SECONDS_MAX = 20.0
"""The longest that a write waits for the region to reopen.

It is shorter than client timeouts. Client retries cover the rest of the minute that a planned failover may take.
"""
LOOK_SECONDS = 0.05
GATE_SECONDS = 0.25
"""The delay between write attempts while the region has reopened, but the key's metadata shard still refuses."""


@frozen(kw_only=False)
class RegionGate:
    """Admits writes to this region. If other regions exist, any method may raise Unavailable geo.region_closed.

    `lease` is this region's time-limited right to acknowledge writes.
    """

    view: ControlView
    clock: Clock
    lease: Lease | None

    def require_open(self) -> None:
        """Rejects a write early if the region is closed, except during a planned failover.

        This avoids storing a body needlessly. The shards make the final decision.
        """
        if (federation := self.view.federation()) is not None:
            self.require_lease()
            if not federation.own.takes_writes and not federation.is_in_planned_failover():
                raise region_closed_error(federation.explain_write_refusal())

    def require_lease(self) -> None:
        """Checks the region's write lease. Call it before acknowledging a retry of an earlier write."""
        if why := self._explain_lapsed_lease():
            raise region_closed_error(why)

    async def await_open(self, *, deadline: float) -> None:
        """Waits for a planned failover to end."""
        await self._await_open(self._compute_wait_deadline(deadline))

    async def write[T](self, commit: Callable[[], Awaitable[T]], *, deadline: float) -> T:
        """Commits once the region is open. Raises OutcomeUnknown if the region's lease has ended meanwhile."""
        until = self._compute_wait_deadline(deadline)
        while True:
            await self._await_open(until)
            try:
                written = await commit()
            except Unavailable as error:
                if error.code != REGION_CLOSED or DRAFTED_FIELD in error.fields or self.clock.monotonic() >= until:
                    raise
                await asyncio.sleep(GATE_SECONDS)
            else:
                if why := self._explain_lapsed_lease():
                    raise OutcomeUnknown("geo.lease_ended", why, hint="write to another region")
                return written

    async def _await_open(self, until: float) -> None:
        self.require_open()
        while (federation := self.view.federation()) is not None and not federation.own.takes_writes:
            if self.clock.monotonic() >= until:
                raise region_closed_error(federation.explain_write_refusal())
            await asyncio.sleep(LOOK_SECONDS)
            self.require_open()

    def _compute_wait_deadline(self, deadline: float) -> float:
        return min(self.clock.monotonic() + HOLD_SECONDS_MAX, deadline - GATE_SECONDS)

    def _explain_lapsed_lease(self) -> str:
        federation = self.view.federation()
        return "" if federation is None or self.lease is None else self.lease.why_lapsed(federation)
