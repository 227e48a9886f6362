"""The time by which the history is kept. It follows the machine's clock, but it does not run backwards with it.

| the clock | the timeline |
| --- | --- |
| steps back | goes on as before, and is ahead of the clock from then on |
| steps forward | first gives up what it is ahead; the rest is a gap, because a machine that slept looks the same |
| steps forward, and later back by as much | returns too; what was recorded in between is dropped |

Queries are moved by the difference between this time and the asker's, so "an hour ago" is the same on all nodes.
"""

from __future__ import annotations

from dwd.base.clock import Clock

STEP_SECONDS_MIN = 2.0
"""A smaller difference between the two clocks is no step."""
UNDONE_SECONDS_MAX = 5.0
"""A step back undoes a step forward when they differ by no more than this."""


class Timeline:
    """Times are seconds since 1970."""

    def __init__(self, clock: Clock) -> None:
        self.ahead = 0.0
        """How far the timeline is ahead of the clock."""
        self._clock = clock
        self._monotonic, self._now = clock.monotonic(), clock.unix_ms() / 1000
        self._leap = 0.0
        self._returned = False

    def resume(self, last: float, ahead: float) -> None:
        """Goes on from where an earlier process stopped."""
        wall = self._clock.unix_ms() / 1000
        self.ahead = max(ahead, last - wall)
        self._monotonic, self._now = self._clock.monotonic(), wall + self.ahead

    def now(self) -> float:
        monotonic, wall = self._clock.monotonic(), self._clock.unix_ms() / 1000
        step = wall + self.ahead - (self._now + monotonic - self._monotonic)
        if step >= STEP_SECONDS_MIN:
            self._leap = max(0.0, step - self.ahead)
            self.ahead = max(0.0, self.ahead - step)
        elif step <= -STEP_SECONDS_MIN:
            if self._leap > UNDONE_SECONDS_MAX and abs(step + self._leap) <= UNDONE_SECONDS_MAX:
                self._returned = True
            else:
                self.ahead -= step
            self._leap = 0.0
        self._monotonic, self._now = monotonic, wall + self.ahead
        return self._now

    def has_returned(self) -> bool:
        """Tells, once, that a step forward was undone."""
        returned, self._returned = self._returned, False
        return returned
