"""Bounds the staleness of this node's copy of the control group. Authentication checks it before trusting the copy.

Every CONFIRM_SECONDS a linearizable read of the control group is begun. When it returns, the copy has applied all that
the leader had committed at that time, confirmed by a quorum: the copy is as fresh as the moment the read began, and may
be trusted for FRESHNESS_SECONDS from then. So whatever was revoked is refused here at most FRESHNESS_SECONDS later, and
a request costs two looks at a clock, not a round trip.

A leader that was only *heard* proves nothing: applying may be paused (a full disk), or the leader deposed. A replica in
quarantine or stopped is not believed at all, however lately it was confirmed.

Hazard: a machine that was suspended may count none of it on the monotonic clock. So the wall clock must agree: a copy
whose age by either clock is past the limit is confirmed again. A wall clock that jumps costs one confirmation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.local import Consensus
from dwd.raft.status import GroupStatus
from dwd.runtime.pulse import get_pulse

FRESHNESS_SECONDS = 5.0
"""What was revoked longer ago is honoured by no node."""
CONFIRM_SECONDS = 1.0
"""Between the beginnings of two confirmations, unless somebody waits for one."""
QUIET_PULSES = 2
"""Between two confirmations in a quiet cluster, where they share their frames with its pulse."""
RETRY_SECONDS = 0.25
"""After a failed confirmation, while the copy is still fresh."""
ANSWER_SECONDS = 4.0
"""How long one confirmation may take. A late one of a busy leader still counts."""
AGAIN_SECONDS = 0.05
"""Between two attempts at a confirmation that somebody waits for, or that is the first of all."""
WAIT_SECONDS = 1.0
"""How long a caller waits for a copy that is too old: after a pause of this process it is confirmed within that."""
LED_WAIT_SECONDS = 15.0
"""A caller waits so long while control has a leader: the cluster is only busy, and a refusal fails uploads."""
START_SECONDS = 5.0
"""How long after the listeners open callers wait for the first confirmation, while other nodes reconnect."""
STARVED_AGE_SECONDS, STARVED_LAG_SECONDS = 2.0, 0.1
HINT = (
    "use another node and run `dwctl why cluster`; if most voters are permanently lost, run `dwctl cluster "
    "recover plan`"
)


class Freshness:
    """One a node, on its event loop."""

    def __init__(self, host: Consensus, clock: Clock) -> None:
        self._host = host
        self._clock = clock
        self._confirmed: tuple[float, int] | None = None
        """When the newest confirmation began: monotonic seconds, Unix milliseconds."""
        self._refused_at = self._outwaited_at = self._patient_until = float("-inf")

    def doors_open(self) -> None:
        """Has the first requests after a start wait for the node to reach its cluster, instead of being refused."""
        self._patient_until = self._clock.monotonic() + START_SECONDS

    async def run(self) -> None:
        """Keep the copy confirmed until cancelled. A node that starts is of no use before: it asks again soon."""
        pulse = get_pulse(self._host)
        while True:
            due = self._clock.monotonic() + CONFIRM_SECONDS
            if not await self._confirm(ANSWER_SECONDS):
                due -= CONFIRM_SECONDS - RETRY_SECONDS if self.is_fresh() else 0
            elif pulse.is_quiet:
                await pulse.wait(QUIET_PULSES)
                continue
            await asyncio.sleep(max(AGAIN_SECONDS, 0 if self._confirmed is None else due - self._clock.monotonic()))

    def require(self) -> None:
        """Raises Unavailable meta.control_stale, with the reason, unless the copy may be trusted now.

        Look at the copy first and ask this afterwards, with no await between: what was read is then as fresh as said.
        """
        if not self.is_fresh():
            raise Unavailable("meta.control_stale", self._reason(), hint=HINT)

    async def ensure(self) -> None:
        """Does what `require` does, but a copy that is merely old is confirmed first, which takes WAIT_SECONDS at
        most where no leader is heard. However many callers do so at once, the host confirms them together. Where that
        was in vain just now, none of them waits, unless a leader is heard again.
        """
        now = self._clock.monotonic()
        deadline = now + WAIT_SECONDS
        if now - self._refused_at < CONFIRM_SECONDS:
            deadline = now
        if self._confirmed is None:
            deadline = max(deadline, self._patient_until)
        awaits_leader = now - self._outwaited_at >= CONFIRM_SECONDS
        while not self.is_fresh() and self._host.serves(CONTROL_GROUP):
            if awaits_leader and self._is_led():
                deadline = max(deadline, min(self._clock.monotonic() + ANSWER_SECONDS, now + LED_WAIT_SECONDS))
            left = deadline - self._clock.monotonic()
            if left <= 0:
                self._refused_at = self._clock.monotonic()
                if self._refused_at - now >= LED_WAIT_SECONDS:
                    self._outwaited_at = self._refused_at
                break
            await self._confirm(left)
            if not self.is_fresh():
                await asyncio.sleep(AGAIN_SECONDS)
        self.require()

    async def refresh(self, deadline: float) -> None:
        """Waits until the copy has all that is committed now. Raises Unavailable meta.control_stale."""
        began = self._clock.monotonic()
        while True:
            now = self._clock.monotonic()
            # Each attempt may take longer, or a copy that is always some seconds behind would never pass.
            if await self._confirm(min(ANSWER_SECONDS + now - began, deadline - now)):
                return
            if self._clock.monotonic() + AGAIN_SECONDS >= deadline:
                raise Unavailable("meta.control_stale", self._reason(), hint=HINT)
            await asyncio.sleep(AGAIN_SECONDS)

    def age_seconds(self) -> float | None:
        """How old the copy is at most; None when it was never confirmed since the start."""
        if self._confirmed is None:
            return None
        began, began_unix_ms = self._confirmed
        return max(self._clock.monotonic() - began, (self._clock.unix_ms() - began_unix_ms) / 1000)

    def is_fresh(self) -> bool:
        """Whether the copy may be trusted now; who asks needs `ensure` only where not."""
        age = self.age_seconds()
        return age is not None and age <= FRESHNESS_SECONDS and self._host.serves(CONTROL_GROUP)

    def is_starved(self, loop_lag_seconds: Callable[[], float]) -> bool:
        """Returns whether confirmations fall behind while the event loop is late."""
        return (self.age_seconds() or 0) > STARVED_AGE_SECONDS and loop_lag_seconds() >= STARVED_LAG_SECONDS

    def _is_led(self) -> bool:
        status = self._host.status(CONTROL_GROUP)
        return bool(status.leader_node) and not status.hindered

    async def _confirm(self, seconds: float) -> bool:
        began = self._clock.monotonic(), self._clock.unix_ms()
        try:
            _ = await self._host.read_index(CONTROL_GROUP, deadline=began[0] + seconds)
        except DwError:
            return False  # the copy grows older; `require` says why once it is too old
        if self._confirmed is None or self._confirmed[0] < began[0]:
            self._confirmed = began
        return True

    def _reason(self) -> str:
        what = "this node's control group replica"
        try:
            status = self._host.status(CONTROL_GROUP)
        except NotFound:
            return f"{what} does not exist yet"
        if status.quarantined is not None:
            return f"{what} is quarantined and being replaced: {status.quarantined}"
        if status.failed is not None:
            return f"{what} stopped: {status.failed.message}"
        return f"{what} is stale: {self._cause(status)}"

    def _cause(self, status: GroupStatus) -> str:
        if status.hindered:
            return f"log entries cannot be applied ({status.hindered})"
        age = self.age_seconds()
        known = "since this node started" if age is None else f"for {age:.0f} s"
        if not status.leader_node:
            return f"the control group has had no reachable leader {known}"
        return f"no quorum has confirmed it {known}"
