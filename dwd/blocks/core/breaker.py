"""A device's circuit breaker. After consecutive failures the device is avoided, until a trial request succeeds.

    CLOSED    -> OPEN        after 5 failures in a row
    OPEN      -> HALF_OPEN   after the open time, when one trial request is let through
    HALF_OPEN -> CLOSED      if the trial succeeds
    HALF_OPEN -> OPEN        if the trial fails
    HALF_OPEN -> OPEN        if the caller abandons the trial; the next request then becomes the trial

The open time starts at 2 s, and doubles with each failed trial up to 30 s. A node that restarts before it counts as
down thus gets requests and repairs again soon.

An open breaker is advisory. Without an alternative the device is used anyway, and a success closes the breaker.
Source: Nygard, "Release It!", 2007.
"""

from dataclasses import dataclass
from enum import Enum
from typing import assert_never

FAILURES_MAX = 5
OPEN_SECONDS = 2.0
OPEN_SECONDS_MAX = 30.0


class BreakerState(Enum):
    CLOSED = "closed"
    OPEN = "open"
    HALF_OPEN = "half-open"


@dataclass(slots=True)
class Breaker:
    """One breaker's state. Times are monotonic seconds."""

    state: BreakerState = BreakerState.CLOSED
    failures: int = 0
    """The number of consecutive failures."""
    due: float = 0.0
    """When an open breaker allows its trial request."""
    open_seconds: float = OPEN_SECONDS
    """How long the breaker stays open the next time."""

    def allows(self, now: float) -> bool:
        match self.state:
            case BreakerState.CLOSED:
                return True
            case BreakerState.OPEN:
                return now >= self.due
            case BreakerState.HALF_OPEN:
                return False
        assert_never(self.state)

    def record_start(self, now: float) -> None:
        """Records the start of a request, which becomes the trial if one is due."""
        if self.state is BreakerState.OPEN and now >= self.due:
            self.state = BreakerState.HALF_OPEN

    def record_success(self) -> None:
        self.state, self.failures, self.open_seconds = BreakerState.CLOSED, 0, OPEN_SECONDS

    def record_failure(self, now: float) -> bool:
        """Records a failure, and returns whether it opened the breaker."""
        self.failures += 1
        if self.failures < FAILURES_MAX:
            return False
        opened = self.state is not BreakerState.OPEN
        self.state = BreakerState.OPEN
        if opened:
            self.due = now + self.open_seconds
            self.open_seconds = min(2 * self.open_seconds, OPEN_SECONDS_MAX)
        return opened

    def record_abandoned(self, now: float) -> None:
        """Records a request that ended with no result. If it was the trial, the next request takes its place."""
        if self.state is BreakerState.HALF_OPEN:
            self.state, self.due = BreakerState.OPEN, now
