"""Derives each region's health, and the kind of network partition, from the reachability matrix."""

from __future__ import annotations

from dataclasses import replace
from enum import StrEnum

from dwd.base.failovers import Partition, Risk
from dwd.base.ids import RegionId
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.units import format_duration
from dwd.regions.failover.core.reports import FRESH_MS, Arrears, Observation, Outlook, RegionReport
from dwd.regions.failover.core.transitions import describe_hold

LAG_MS_MAX = 60_000
"""A region that lacks an older change is degraded."""


class Health(StrEnum):
    """The health of a region as the others see it."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    """Some probe of it failed, it lags, or it was not found equal since it was cut off."""
    UNHEALTHY = "unhealthy"
    """None of the regions that report hears it."""
    UNKNOWN = "unknown"
    """No other region reports."""


class Matrix:
    """The evidence that one region has: fresh reports of the regions that it hears, also through others."""

    def __init__(self, federation: Federation, outlook: Outlook) -> None:
        self.federation = federation
        self._outlook = outlook
        self.names = {one.number: one.name for one in federation.charter.members()}
        self.reports: dict[RegionId, RegionReport] = {}
        self._reached = reached = [federation.own.number]
        for region in reached:
            report = outlook.by(region)
            if report is not None and self.age_ms(report) <= FRESH_MS:
                self.reports[region] = report
                heard = {one.region for one in report.observations if one.hears and one.region in self.names}
                reached.extend(sorted(heard.difference(reached)))

    def age_ms(self, report: RegionReport) -> int:
        """Returns how old a report is."""
        return max(0, self._outlook.now_unix_ms - report.at_unix_ms)

    def observations(self, region: Region) -> dict[RegionId, Observation]:
        """Returns what each reporting member says of this one."""
        found = {number: report.of(region.number) for number, report in self.reports.items() if number in self.names}
        return {number: one for number, one in found.items() if one is not None}

    def health(self, region: Region) -> tuple[Health, list[str]]:
        """Returns the region's health, and a sentence for each problem."""
        seen = self.observations(region)
        if not seen and len(self.names) > 1:
            return Health.UNKNOWN, ["no other region has reported its health"]
        evidence = [line for number, one in seen.items() for line in _complaints(self.names[number], one)]
        evidence += self._explain_waiting(region)
        if seen and not any(one.hears for one in seen.values()):
            return Health.UNHEALTHY, evidence
        return Health.DEGRADED if evidence else Health.HEALTHY, evidence

    def out_of_reach(self) -> list[str]:
        """Returns the names of the regions that are not heard, not even through others."""
        return [name for number, name in self.names.items() if number not in self._reached and self.reports]

    def partition(self) -> Partition:
        """Returns the worst kind that applies."""
        if not self.reports:
            return Partition.UNKNOWN
        if lost := 2 * len(self.out_of_reach()):
            if lost == len(self.names):
                return Partition.SPLIT
            return Partition.ISOLATED_MINORITY if lost < len(self.names) else Partition.ISOLATED_MAJORITY
        members = self.federation.charter.members()
        hears = {(by, of.number): one.hears for of in members for by, one in self.observations(of).items()}
        ways_back = [hears.get((of, by), False) for (by, of), heard in hears.items() if not heard]
        if not ways_back:
            return Partition.NONE
        return Partition.ONE_WAY if all(ways_back) else Partition.SINGLE_LINK

    def silent_ms(self, region: Region) -> int:
        """Returns for how long nobody has heard the region; 0 while it answers someone."""
        seen = self.observations(region).items()
        return min((one.silent_ms + self.age_ms(self.reports[by]) if one.trouble else 0 for by, one in seen), default=0)

    def find_backlog(self, source: Region, target: Region) -> Arrears | None:
        """Returns what `target` lacked of `source` by the last report of that, if there is any."""
        report = self._outlook.by(source.number)
        seen = None if report is None else report.of(target.number)
        return None if seen is None else seen.arrears

    def risk(self, source: Region, target: Region) -> Risk | None:
        """Returns that backlog as the data that a failover puts at risk."""
        if (backlog := self.find_backlog(source, target)) is None:
            return None
        return Risk(operations=backlog.operations, bytes=backlog.bytes, rpo_ms=backlog.age_ms)

    def lease_ms(self, region: Region) -> int:
        """Returns for how long the region takes writes without a majority, by its last report; 0: for ever."""
        report = self._outlook.by(region.number)
        return 0 if report is None else report.lease_ms

    def is_lost(self, region: Region, seconds: int) -> bool:
        """Returns whether a majority of all regions has missed it for so long, and nobody hears it."""
        seen = self.observations(region).values()
        missing = sum(one.silent_ms >= seconds * 1000 for one in seen)
        return 2 * missing > len(self.names) and not any(one.hears for one in seen)

    def stand_in(self, region: Region, *, by_votes: bool = True) -> Region | None:
        """Returns the best active region for the clients of this one, among those that are not known to be down."""
        charter = self.federation.charter if by_votes else replace(self.federation.charter, pacts=())
        active = (one for one in charter.stand_ins(region) if one.state is RegionState.ACTIVE)
        return next((one for one in active if not one.seeding and one.name not in self.out_of_reach()), None)

    def should_take_over(self, region: Region) -> bool:
        """Returns whether the automatic failover of that region is due, and falls to this one.

        A voter of release 1.1 does not know that it is preferred. So the region that it waits for acts too, but later.
        """
        own, seconds = self.federation.own, self.federation.charter.auto_failover_seconds
        if self.stand_in(region) == own:
            return self.is_lost(region, seconds)
        return self.stand_in(region, by_votes=False) == own and self.is_lost(region, 2 * seconds)

    def _explain_waiting(self, region: Region) -> list[str]:
        """Returns what keeps a fenced region closed, or a lost one from being failed over."""
        report = self.reports.get(region.number)
        if region.state is RegionState.FENCED and report is not None:
            return [
                f"stays closed while {self.names[seen.region]} rejects its changes; "
                f"run `dwctl geo dead-letters list` in {region.name}"
                for seen in report.observations
                if seen.arrears and seen.arrears.parked and seen.region in self.names
            ]
        hold = describe_hold(self.federation.charter, self._outlook.now_unix_ms)
        if hold and region.takes_writes and region.name in self.out_of_reach():
            return [f"{hold}; run `dwctl failover region {region.name} --unplanned`"]
        return []


def _complaints(reporter: str, seen: Observation) -> list[str]:
    lines, arrears = [], seen.arrears
    if seen.trouble:
        silence = format_duration(seen.silent_ms / 1000)
        lines.append(f"unreachable from {reporter} for {silence} (phi {seen.phi:.0f}, {seen.trouble})")
    elif seen.healing:
        lines.append(f"reachable from {reporter} again, but their Merkle trees are not yet verified to match")
    if arrears is not None and arrears.age_ms > LAG_MS_MAX:
        lines.append(f"{format_duration(arrears.age_ms / 1000)} behind {reporter}")
    if arrears is not None and arrears.parked:
        lines.append(f"changes rejected from {reporter}: {arrears.parked}")
    return lines
