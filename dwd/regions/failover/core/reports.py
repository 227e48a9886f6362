"""The reachability and replication reports that regions exchange."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, stamp_ms
from dwd.meta.core.shard.replication.rows import Backlog
from dwd.regions.failover.core.phi import PHI_SUSPECT

RENEW_MS = 10_000
"""How often a region stores its report again if nothing has changed."""
FRESH_MS = 30_000
"""The age beyond which a report is ignored when computing health."""
LEASE_MS = 15_000
"""How long a region keeps serving clients after it last reached a majority."""
CLOCKS_APART_MS = 2_000
UNOBSERVED_MS = 8_000 + LEASE_MS + CLOCKS_APART_MS
"""How much the writes at risk exceed the lag in a healthy federation: a scan, two probes, a timeout and the lease."""


@frozen
class Arrears:
    """The replication backlog from one region to another. `parked` counts dead letters (rejected changes)."""

    operations: int = 0
    bytes: int = 0
    age_ms: int = 0
    parked: int = 0
    span_ms: int = 0
    """The time between the oldest and the newest change in the backlog."""
    is_estimate: bool = False
    """Whether the backlog was too long to count. Its size and age are then upper bounds."""

    def qualify(self, figure: str) -> str:
        """Returns the text of the backlog's size or age, with "at most" before that of an estimate."""
        return f"at most {figure}" if self.is_estimate else figure


@frozen
class Observation:
    """The result of the reporting region's last probe of `region`.

    `arrears` is the replication backlog from the reporter to `region`, or None if unknown.
    """

    region: RegionId
    round_trip_ms: int = 0
    trouble: str = ""
    """The probe's error code, or empty if it succeeded."""
    phi: float = 0.0
    silent_ms: int = 0
    arrears: Arrears | None = None
    healing: bool = False
    """True if the region was unreachable, and anti-entropy has not found it in sync since."""
    noticed_ms: int = 0
    """The `silent_ms` of the first of the probes that have failed in a row. It is set only under a lag limit."""
    is_outdated: bool = False
    """Whether the reporter refuses to replicate with the region, because that has not finalized release 1.5."""

    @property
    def is_reachable(self) -> bool:
        return self.phi < PHI_SUSPECT


@frozen
class RegionReport:
    """One region's observations of the other regions at one time."""

    region: RegionId
    at_unix_ms: int
    observations: tuple[Observation, ...]
    majority_unix_ms: int = 0
    """The start time of the last probe round that reached a majority of regions. It uses the reporter's own clock."""
    lease_ms: int = 0
    """How long after `majority_unix_ms` the reporter stops acknowledging writes. 0 means never."""
    scan_age_ms: int = 0
    """The backlogs cover every write that is this much older than the report. It is set only under a lag limit."""
    is_catching_up: bool = False
    """Whether the region turns clients away, because it has not caught up since it was out of service."""
    behind: str = ""
    """What the region lacks since it was out of service, as a sentence. It is empty if the region is current."""

    def has_majority(self) -> bool:
        """Returns whether the reporting region and the regions that answered its probes form a majority."""
        return is_majority(sum(not probe.trouble for probe in self.observations), len(self.observations))

    def has_two_way_majority(self, others: Mapping[RegionId, RegionReport]) -> bool:
        """Like `has_majority`, but leaves out the regions whose report in `others` says that they miss this one."""

        def is_missed_by(region: RegionId) -> bool:
            seen = others[region].find_observation(self.region) if region in others else None
            return seen is not None and bool(seen.trouble)

        peers = sum(not probe.trouble and not is_missed_by(probe.region) for probe in self.observations)
        return is_majority(peers, len(self.observations))

    def find_observation(self, region: int) -> Observation | None:
        """Returns the observation of `region`, if any."""
        return next((probe for probe in self.observations if probe.region == region), None)


@frozen
class Outlook:
    """The newest report of each region. Report times use the same clock as `now_unix_ms`."""

    now_unix_ms: int = 0
    reports: tuple[RegionReport, ...] = ()

    def find_report(self, region: int) -> RegionReport | None:
        """Returns the last report of that region, however old it is."""
        return next((report for report in self.reports if report.region == region), None)

    def shift_to_clock(self, now_unix_ms: int) -> tuple[RegionReport, ...]:
        """Shifts the report times to another clock, preserving their ages."""
        return tuple(
            replace(report, at_unix_ms=report.at_unix_ms + now_unix_ms - self.now_unix_ms) for report in self.reports
        )

    def get_urgent_fields(self) -> object:
        """Returns the report fields whose changes must be stored at once, as a value for comparison."""
        return {
            (report.region, probe.region): (
                probe.trouble,
                probe.is_reachable,
                probe.arrears,
                probe.healing,
                probe.is_outdated,
                report.lease_ms,
                report.is_catching_up,
                bool(report.behind),
            )
            for report in self.reports
            for probe in report.observations
        }


def is_majority(answering: int, others: int) -> bool:
    """Returns whether a region and its responding peers form a majority.

    `others` is the number of peers, and `answering` is how many of them respond.
    """
    return 2 * (answering + 1) > others + 1


def sum_arrears(parts: Iterable[Arrears]) -> Arrears:
    """Returns the sum of several buckets' backlogs to one region."""
    listed = [Arrears(), *parts]
    return Arrears(
        operations=sum(part.operations for part in listed),
        bytes=sum(part.bytes for part in listed),
        age_ms=max(part.age_ms for part in listed),
        parked=sum(part.parked for part in listed),
        span_ms=max(part.span_ms for part in listed),
        is_estimate=any(part.is_estimate for part in listed),
    )


def total_backlog(backlogs: Iterable[Backlog], now_unix_ms: int) -> Arrears:
    """Returns the sum of backlogs."""
    parts = list(backlogs)
    return Arrears(
        operations=sum(part.operations for part in parts),
        bytes=sum(part.bytes for part in parts),
        age_ms=max([0, *(now_unix_ms - stamp_ms(part.oldest) for part in parts)]),
        parked=sum(part.parked for part in parts),
        span_ms=max(0, stamp_ms(max(part.newest for part in parts)) - stamp_ms(min(part.oldest for part in parts)))
        if parts
        else 0,
        is_estimate=any(part.is_estimate for part in parts),
    )
