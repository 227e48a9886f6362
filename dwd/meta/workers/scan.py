"""Scrubs the metadata replicas on this node, to find corruption while other copies are still intact.

It hashes each replica's rows again, and compares the result with the hash that the replica maintains as it applies
changes.

Source: Bairavasundaram et al. 2008, "An analysis of data corruption in the storage stack": much corruption is found
only by scrubbing.
"""

import math
from collections import Counter, deque

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import DAY_SECONDS
from dwd.meta.state_check import StateChecker
from dwd.raft.host.host import Host
from dwd.raft.ports import Scan, StateMachine
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.passes import Passes
from dwd.runtime.worker import Progress

ROWS_A_STEP = 128
"""The rows scanned per step. The group applies nothing during a step, which takes about a millisecond."""
REST_SECONDS = 3600.0
"""How often the worker checks whether any replica is due for a scan."""
SMALL_ROWS = 10_000
"""The row count below which a replica is scanned at every start, because the scan takes only a second.

The control Raft group is scanned at every start regardless of its size.
"""
SCAN_PACE = 8.0
"""The ratio of pause time to scan time.

Scanning thus uses a ninth of the time, and covers about 10,000 rows per second, or 864 million per day.
"""

SCANNED = counter("dwd.meta.rows_scanned", "Rows scanned for corruption", "{row}", needed_by=Audience.DEVELOPERS)


class ScanWorker:
    """Scans each replica once a day. A restart repeats only the replica that was being scanned.

    Waking the worker early scans all replicas, so an operator can force a full scan by pausing and resuming it.
    """

    name = "meta.scan"
    idle_seconds = REST_SECONDS

    def __init__(
        self, *, host: Host, audit: StateChecker, clock: Clock | None = None, passes: Passes | None = None
    ) -> None:
        clock = clock or SystemClock()
        self._clock, self._passes = clock, passes or Passes(clock)
        self._rests_until = -math.inf
        self._rows: Counter[GroupId] = Counter()
        self._host = host
        self._checker = audit
        self._left: deque[GroupId] = deque()

    async def work(self) -> Progress:
        """Scans the next rows of a replica that is due, and records the result when its scan ends."""
        if not self._left:
            last_ms = {group: (await self._passes.read(f"scan-{group}")).saved_ms for group in self._host.groups()}
            oldest_first = sorted(last_ms, key=last_ms.__getitem__)
            self._left.extend([group for group in oldest_first if await self._is_due(group)])
        while self._checker.scan_first:
            group = self._checker.scan_first.pop()
            if group in self._left:
                self._left.remove(group)
            self._left.appendleft(group)
        self._rests_until = self._clock.monotonic() + REST_SECONDS - 1
        while self._left:
            group = self._left[0]
            step = await self._scan_next_rows(group)
            if step is not None and not step.finished:
                SCANNED.add(step.rows)
                self._rows[group] += step.rows
                return Progress.BUSY
            self._left.popleft()
            if step is not None:
                self._checker.record_scan_result(group, step.found)
                rows = self._rows.pop(group, 0)
                if await self._passes.resume(f"scan-{group}", 0):
                    # Findings are only in memory. Recording 0 rows forces another scan after a restart.
                    await self._passes.finish(f"scan-{group}", 0 if step.found else rows)
                return Progress.BUSY if self._left else Progress.IDLE
        return Progress.IDLE

    async def _is_due(self, group: GroupId) -> bool:
        is_small = group == CONTROL_GROUP or (await self._passes.read(f"scan-{group}")).done < SMALL_ROWS
        if self._clock.monotonic() < self._rests_until or (is_small and self._rests_until == -math.inf):
            return True
        return await self._passes.resume(f"scan-{group}", DAY_SECONDS) is not None

    async def _scan_next_rows(self, group: GroupId) -> Scan | None:
        """Scans the group's next rows. Returns None if the replica is absent, failed or quarantined."""
        try:
            status = self._host.status(group)
            if status.failed is not None or status.quarantined is not None:
                return None
            return await self._host.examine(group, _scan_next_rows)
        except NotFound, Unavailable, Corrupt:
            return None  # the replica is gone, or is broken and will be replaced


def _scan_next_rows(machine: StateMachine) -> Scan:
    return machine.scan(ROWS_A_STEP)
