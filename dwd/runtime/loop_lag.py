"""Measures how late the event loop runs callbacks. Check this first when a node is slow for no visible reason.

Heartbeats, elections and every request share one loop; whatever blocks it (a long computation, a file read on the
loop) delays all of them, and shows here.
"""

import asyncio
from collections import deque

import structlog

from dwd.base.clock import Clock
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.pulse import Pulse

PROBE_SECONDS = 0.25
QUIET_SKIPPED_PROBES = 3
"""The number of probes that an idle node skips for each probe that it runs."""
RECENT_PROBES = 20
"""The number of recent probes that `LoopLag.seconds` considers. They span five seconds."""
BLOCKED_SECONDS = 1.0
"""The shortest event loop delay that is logged as a warning. It is comparable to an election timeout."""

_LAG = metrics.histogram(
    "dwd.runtime.loop.lag", "Delay of the event loop in running a scheduled callback", "s", needed_by=Audience.ON_CALL
)
_log = structlog.get_logger("dwd.runtime")


class LoopLag:
    """Measures the scheduling delay of the event loop on which `run` is awaited."""

    def __init__(self, clock: Clock, *, probe_seconds: float = PROBE_SECONDS) -> None:
        self.pulse = Pulse()
        self._clock = clock
        self._probe_seconds = probe_seconds
        self._recent: deque[float] = deque(maxlen=RECENT_PROBES)

    def seconds(self) -> float:
        """Returns the longest recent delay, or 0.0 before the first probe."""
        return max(self._recent, default=0.0)

    def sustained_seconds(self) -> float:
        """Returns the median of the last five delays, so that a single pause does not affect the result."""
        return sorted([0.0] * 5 + list(self._recent)[-5:])[-3]

    async def run(self) -> None:
        """Measures the loop's delay periodically until canceled."""
        while True:
            skipped = QUIET_SKIPPED_PROBES * self.pulse.is_quiet
            seconds = (1 + skipped) * self._probe_seconds
            due = self._clock.monotonic() + seconds
            await asyncio.sleep(seconds)
            lag = max(self._clock.monotonic() - due, 0.0)
            self._recent.extend([0.0] * skipped + [lag])
            _LAG.record(lag)
            if lag >= BLOCKED_SECONDS:
                _log.warning(
                    "event loop was blocked", lag_seconds=round(lag, 3), hint="check this node's load with `dwctl top`"
                )
