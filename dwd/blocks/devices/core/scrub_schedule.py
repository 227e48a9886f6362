"""Computes when a device is scrubbed and how fast, from times that the caller passes in.

A pass is one scrub of the whole device, and is spread over the scrub period. Its rate is the remaining bytes divided by
the remaining time. A device that was offline therefore catches up at an even rate, and a nearly empty device is read
very slowly.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.policy import Tier
from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import Real
from dwd.base.units import DAY_SECONDS

PERIOD_DAYS = Setting(
    name="scrub.period",
    kind=Real(least=0.01, most=365.0, unit="days"),
    default=7.0,
    tiers={Tier.HIGH_STAKES: 1.0, Tier.HYPERSCALE: 3.0},
    per=Level.NODE,
    affects="Every fragment is read and verified once in this many days. Running passes adjust their rate immediately.",
)
HURRY_MAX = 20.0
"""The largest factor by which a late scrub exceeds its usual rate. Finishing late is better than an I/O burst."""


@frozen
class Pass:
    """One scrub of a whole device. Times are Unix milliseconds, or 0 if not reached yet.

    The scrub resumes at `offset` in the data file numbered `segment`. `found` counts bad fragments. `order` names the
    job that requested the pass, and is empty for a scheduled pass.
    """

    number: int = 0
    began_ms: int = 0
    ended_ms: int = 0
    segment: int = 0
    offset: int = 0
    done_bytes: int = 0
    total_bytes: int = 0
    fragments: int = 0
    found: int = 0
    order: str = ""
    full_speed: bool = False

    @property
    def running(self) -> bool:
        return self.began_ms > 0 and self.ended_ms == 0


@frozen
class ScrubState:
    """A device's scrub progress. `current` is the running or latest pass, and `last` is the latest finished one."""

    current: Pass = Pass()
    last: Pass = Pass()

    def begin(self, now_ms: int, total_bytes: int, *, order: str = "", full_speed: bool = False) -> ScrubState:
        fresh = Pass(
            number=self.current.number + 1, began_ms=now_ms, total_bytes=total_bytes, order=order, full_speed=full_speed
        )
        return replace(self, current=fresh)

    def end(self, now_ms: int) -> ScrubState:
        ended = replace(self.current, ended_ms=now_ms)
        return ScrubState(current=ended, last=ended)

    def is_due(self, now_ms: int, period_days: float, *, holds: bool) -> bool:
        """Returns whether a scrub pass should start. `holds` says whether the device has any data.

        A pass is due one period after the previous pass started. It is due immediately if the device was empty during
        the previous pass, or if the clock was set back. An empty device is never due.
        """
        if self.current.running or not holds:
            return False
        if self.current.total_bytes == 0 or self.current.began_ms > now_ms + DAY_SECONDS * 1000:
            return True
        return now_ms >= self.current.began_ms + int(period_days * DAY_SECONDS * 1000)


def compute_scrub_rate(current: Pass, now_ms: int, days: float) -> float:
    """Returns the bytes per second needed to finish the pass within its period of `days`.

    The usual rate spreads the whole pass evenly over the period. The result is between that rate and HURRY_MAX times
    that rate.
    """
    period = days * DAY_SECONDS
    usual = max(1, current.total_bytes) / period
    left = period - (now_ms - current.began_ms) / 1000
    if left <= 0:
        return HURRY_MAX * usual
    return min(HURRY_MAX * usual, max(usual, (current.total_bytes - current.done_bytes) / left))
