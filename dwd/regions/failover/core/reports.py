"""What regions report of each other."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, stamp_ms
from dwd.meta.core.shard.replication.rows import Backlog
from dwd.regions.failover.core.phi import PHI_SUSPECT

RENEW_MS = 10_000
"""An unchanged report is renewed this often."""
FRESH_MS = 30_000
"""An older report is no evidence."""


@frozen
class Arrears:
    """What one region lacks of another."""

    operations: int = 0
    bytes: int = 0
    age_ms: int = 0
    parked: int = 0
    span_ms: int = 0
    """From the oldest of these changes to the newest."""


@frozen
class Observation:
    """How the reporter's last probe of `region` went, and what that region lacks of the reporter (None: not known)."""

    region: RegionId
    round_trip_ms: int = 0
    trouble: str = ""
    """The code of the error; empty where it answered."""
    phi: float = 0.0
    silent_ms: int = 0
    arrears: Arrears | None = None
    healing: bool = False
    """It was not heard, and no comparison has found the two equal since."""

    @property
    def hears(self) -> bool:
        return self.phi < PHI_SUSPECT


@frozen
class RegionReport:
    """All that one region saw at one time."""

    region: RegionId
    at_unix_ms: int
    observations: tuple[Observation, ...]
    majority_unix_ms: int = 0
    """When it last asked and a majority of the regions answered. This stays by the reporter's own clock."""
    lease_ms: int = 0
    """So long after that it stops acknowledging writes; 0: never."""

    def has_majority(self) -> bool:
        """Returns whether the reporter and those that answered it are a majority."""
        return is_majority(sum(not one.trouble for one in self.observations), len(self.observations))

    def of(self, region: int) -> Observation | None:
        """Returns what it says of that region."""
        return next((one for one in self.observations if one.region == region), None)


@frozen
class Outlook:
    """The newest report of each region. All its times are by one clock, on which it is `now_unix_ms`."""

    now_unix_ms: int = 0
    reports: tuple[RegionReport, ...] = ()

    def by(self, region: int) -> RegionReport | None:
        """Returns the last report of that region, however old it is."""
        return next((one for one in self.reports if one.region == region), None)

    def on_clock(self, now_unix_ms: int) -> tuple[RegionReport, ...]:
        """Returns the reports with the same ages on another clock."""
        return tuple(replace(one, at_unix_ms=one.at_unix_ms + now_unix_ms - self.now_unix_ms) for one in self.reports)

    def gist(self) -> object:
        """Returns what is worth storing at once when it changes."""
        return {
            (report.region, one.region): (one.trouble, one.hears, one.arrears, one.healing, report.lease_ms)
            for report in self.reports
            for one in report.observations
        }


def is_majority(answering: int, others: int) -> bool:
    """Returns whether a region and so many of the others are more than half of all."""
    return 2 * (answering + 1) > others + 1


def total_backlog(backlogs: Iterable[Backlog], now_unix_ms: int) -> Arrears:
    """Returns the sum of backlogs."""
    found = list(backlogs)
    return Arrears(
        operations=sum(one.operations for one in found),
        bytes=sum(one.bytes for one in found),
        age_ms=max([0, *(now_unix_ms - stamp_ms(one.oldest) for one in found)]),
        parked=sum(one.parked for one in found),
        span_ms=max(0, stamp_ms(max(one.newest for one in found)) - stamp_ms(min(one.oldest for one in found)))
        if found
        else 0,
    )
