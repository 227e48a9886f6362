"""Bounds the staleness of this node's replica of the control Raft group, from which authentication reads credentials.

Every CONFIRM_SECONDS, the node confirms the replica with a linearizable read of the control group. When the read
returns, the replica has applied everything that was committed before the read began. The replica is then trusted for
FRESHNESS_SECONDS, counted from the start of the read. A revoked credential therefore stops working within that time.
Each request needs only two clock reads, instead of a round trip to the leader.

A message from the leader is not enough to confirm the replica. A full disk may keep the replica from applying entries,
or that leader may have been replaced. A quarantined or stopped replica is never trusted, however recently it was
confirmed.

Hazard: the monotonic clock may stop while a machine is suspended, which would make an old confirmation look recent. A
confirmation therefore also expires by the wall clock. If the wall clock jumps, that only causes one extra confirmation.
"""

import asyncio
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.local import Consensus
from dwd.raft.status import GroupStatus
from dwd.runtime.pulse import get_pulse

FRESHNESS_SECONDS = 5.0
"""How long a confirmed replica is trusted. Every node enforces a credential's revocation within this time."""
CONFIRM_SECONDS = 1.0
"""The interval between confirmations, unless a caller is waiting for one."""
QUIET_PULSES = 2
"""The number of heartbeats between confirmations in an idle cluster.

A confirmation then travels in the same network frame as a heartbeat.
"""
RETRY_SECONDS = 0.25
"""The retry interval after a failed confirmation, while the replica is still fresh."""
ANSWER_SECONDS = 4.0
"""The timeout for confirming that the replica is current. It is long enough for a busy leader's slow response."""
AGAIN_SECONDS = 0.05
"""The retry interval for the first confirmation, and whenever a caller is waiting."""
WAIT_SECONDS = 1.0
"""How long a caller waits for a stale replica to be confirmed current.

This is long enough for a replica that is stale only because the process was paused.
"""
LED_WAIT_SECONDS = 15.0
"""How long a caller waits for a stale replica while the control group has a leader.

The cluster is then only busy, and refusing requests would fail uploads.
"""
START_SECONDS = 5.0
"""The startup grace period, counted from when the listeners open.

During this period, callers wait for the first confirmation while other nodes reconnect.
"""
STARVED_AGE_SECONDS, STARVED_LAG_SECONDS = 2.0, 0.1
HINT = (
    "use another node and run `dwctl why cluster`; if most voters are permanently lost, run `dwctl cluster "
    "recover plan`"
)


class Freshness:
    """Tracks when the replica was last confirmed current. Each node has one instance, used on its event loop."""

    def __init__(self, host: Consensus, clock: Clock) -> None:
        self._host = host
        self._clock = clock
        self.explain_unfit: Callable[[], str] = lambda: ""
        """Returns why even a current replica must not serve clients yet, or an empty string."""
        self._confirmed: tuple[float, int] | None = None
        """When the newest confirmation began: monotonic seconds, Unix milliseconds."""
        self._refused_at = self._leader_wait_expired_at = self._startup_grace_until = float("-inf")

    def start_grace_period(self) -> None:
        """Starts the startup grace period, in which requests wait for the first confirmation instead of failing."""
        self._startup_grace_until = self._clock.monotonic() + START_SECONDS

    async def run(self) -> None:
        """Periodically confirms that the replica is current.

        Retries quickly at startup, because the node cannot serve requests before the first confirmation.
        """
        pulse = get_pulse(self._host)
        while True:
            due = self._clock.monotonic() + CONFIRM_SECONDS
            if not await self._confirm_freshness(ANSWER_SECONDS):
                due -= CONFIRM_SECONDS - RETRY_SECONDS if self.is_fresh() else 0
            elif pulse.is_quiet:
                await pulse.wait(QUIET_PULSES)
                continue
            await asyncio.sleep(max(AGAIN_SECONDS, 0 if self._confirmed is None else due - self._clock.monotonic()))

    def require(self) -> None:
        """Raises Unavailable meta.control_stale, with the reason, unless the replica can be trusted now.

        Call this after reading the replica, with no await in between, so that the bound applies to what was read.
        """
        if not self.is_fresh():
            raise Unavailable("meta.control_stale", self._reason(), hint=HINT)

    async def ensure(self) -> None:
        """Waits for a stale replica to be confirmed current. Raises Unavailable meta.control_stale if it stays stale.

        Without a leader, this waits at most WAIT_SECONDS, or until the startup grace period ends. Just after a failed
        wait, callers fail immediately unless there is a leader again. The Raft host combines the reads of concurrent
        callers.
        """
        now = self._clock.monotonic()
        deadline = now + WAIT_SECONDS
        if now - self._refused_at < CONFIRM_SECONDS:
            deadline = now
        if self._confirmed is None:
            deadline = max(deadline, self._startup_grace_until)
        awaits_leader = now - self._leader_wait_expired_at >= CONFIRM_SECONDS
        while not self.is_fresh() and self._host.serves(CONTROL_GROUP):
            if awaits_leader and self._has_usable_leader():
                deadline = max(deadline, min(self._clock.monotonic() + ANSWER_SECONDS, now + LED_WAIT_SECONDS))
            remaining_seconds = deadline - self._clock.monotonic()
            if remaining_seconds <= 0:
                self._refused_at = self._clock.monotonic()
                if self._refused_at - now >= LED_WAIT_SECONDS:
                    self._leader_wait_expired_at = self._refused_at
                break
            await self._confirm_freshness(remaining_seconds)
            if not self.is_fresh():
                await asyncio.sleep(AGAIN_SECONDS)
        self.require()

    async def refresh(self, deadline: float) -> None:
        """Waits until the replica has applied everything committed so far. Raises Unavailable meta.control_stale.

        A replica that cannot write, as with a full disk, gets WAIT_SECONDS instead of the time until `deadline`.
        """
        began, seconds = self._clock.monotonic(), WAIT_SECONDS
        while not await self._confirm_freshness(min(seconds, deadline - self._clock.monotonic())):
            now = self._clock.monotonic()
            if now + AGAIN_SECONDS >= deadline or (now + AGAIN_SECONDS - began >= WAIT_SECONDS and self._is_hindered()):
                raise Unavailable("meta.control_stale", self._reason(), hint=HINT)
            await asyncio.sleep(AGAIN_SECONDS)
            # Each attempt may take longer, or a copy that is always some seconds behind would never pass.
            seconds = ANSWER_SECONDS + now - began

    async def refresh_or_expire(self) -> None:
        """Waits until the replica has applied everything committed so far, or can no longer be trusted without that.

        Call it between a commit and its acknowledgment. It cannot fail, and afterward no process of this node serves a
        client from the older state: every confirmation that began before the call has expired by then.
        """
        expiry = self._clock.monotonic() + FRESHNESS_SECONDS
        while (seconds := expiry - self._clock.monotonic()) >= 0:
            if await self._confirm_freshness(seconds):
                return
            await asyncio.sleep(AGAIN_SECONDS)

    def age_seconds(self) -> float | None:
        """Returns an upper bound on the replica's staleness, or None if it has not been confirmed since startup."""
        if self._confirmed is None:
            return None
        began, began_unix_ms = self._confirmed
        return max(self._clock.monotonic() - began, (self._clock.unix_ms() - began_unix_ms) / 1000)

    def is_fresh(self) -> bool:
        """Returns whether the replica can be trusted now. If so, the caller can skip `ensure`."""
        age = self.age_seconds()
        return age is not None and age <= FRESHNESS_SECONDS and self._host.serves(CONTROL_GROUP)

    def is_starved(self, loop_lag_seconds: Callable[[], float]) -> bool:
        """Returns whether confirmations are overdue while the event loop is lagging."""
        return (self.age_seconds() or 0) > STARVED_AGE_SECONDS and loop_lag_seconds() >= STARVED_LAG_SECONDS

    def _has_usable_leader(self) -> bool:
        status = self._host.status(CONTROL_GROUP)
        return bool(status.leader_node) and not status.hindered

    def _is_hindered(self) -> bool:
        try:
            return bool(self._host.status(CONTROL_GROUP).hindered)
        except NotFound:
            return False

    async def _confirm_freshness(self, seconds: float) -> bool:
        began = self._clock.monotonic(), self._clock.unix_ms()
        try:
            _ = await self._host.read_index(CONTROL_GROUP, deadline=began[0] + seconds)
        except DwError:
            return False  # the copy grows older; `require` says why once it is too old
        if (self._confirmed is None or self._confirmed[0] < began[0]) and not self.explain_unfit():
            self._confirmed = began
        return True

    def _reason(self) -> str:
        subject = "this node's control group replica"
        try:
            status = self._host.status(CONTROL_GROUP)
        except NotFound:
            return f"{subject} does not exist yet"
        if status.quarantined is not None:
            return f"{subject} is quarantined and being replaced: {status.quarantined}"
        if status.failed is not None:
            return f"{subject} stopped: {status.failed.message}"
        return f"{subject} is stale: {self.explain_unfit() or self._explain_staleness(status)}"

    def _explain_staleness(self, status: GroupStatus) -> str:
        if status.hindered:
            return f"log entries cannot be applied ({status.hindered})"
        age = self.age_seconds()
        duration = "since this node started" if age is None else f"for {age:.0f} s"
        if not status.leader_node:
            return f"the control group has had no reachable leader {duration}"
        return f"no quorum has confirmed it {duration}"
