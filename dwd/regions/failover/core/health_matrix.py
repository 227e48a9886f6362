"""Derives each region's health, and the kind of network partition, from reports of which regions reach each other."""

from enum import StrEnum

from dwd.base.failovers import Partition, Risk
from dwd.base.ids import RegionId
from dwd.base.regions import Federation, Region, RegionState
from dwd.base.units import format_duration
from dwd.regions.failover.core.reports import (
    CLOCKS_APART_MS,
    FRESH_MS,
    LEASE_MS,
    Arrears,
    Observation,
    Outlook,
    RegionReport,
)
from dwd.regions.failover.core.transitions import describe_cooldown

LAG_MS_MAX = 60_000
"""The replication lag above which a region counts as degraded."""


class Health(StrEnum):
    """The health of a region as the others see it."""

    HEALTHY = "healthy"
    DEGRADED = "degraded"
    """A probe of the region failed, the region lags, or it has not been verified as in sync since it was cut off."""
    UNHEALTHY = "unhealthy"
    """No reporting region can reach this region."""
    UNKNOWN = "unknown"
    """No other region has reported on this region."""


class Matrix:
    """One region's view of which regions can reach each other.

    It is built from the recent reports of the regions that this region reaches, directly or through other regions.
    """

    def __init__(self, federation: Federation, outlook: Outlook) -> None:
        self.federation = federation
        self._outlook = outlook
        self.names = {member.number: member.name for member in federation.charter.members()}
        self.reports: dict[RegionId, RegionReport] = {}
        self._reached = reached = [federation.own.number]
        for region in reached:
            report = outlook.find_report(region)
            if report is not None and self.age_ms(report) <= FRESH_MS:
                self.reports[region] = report
                heard = {
                    probe.region for probe in report.observations if probe.is_reachable and probe.region in self.names
                }
                reached.extend(sorted(heard.difference(reached)))

    def age_ms(self, report: RegionReport) -> int:
        """Returns how old a report is."""
        return max(0, self._outlook.now_unix_ms - report.at_unix_ms)

    def observations(self, region: Region) -> dict[RegionId, Observation]:
        """Returns each reporting member's latest observation of `region`."""
        probes = {
            number: report.find_observation(region.number)
            for number, report in self.reports.items()
            if number in self.names
        }
        return {number: probe for number, probe in probes.items() if probe is not None}

    def health(self, region: Region) -> tuple[Health, list[str]]:
        """Returns the region's health, and a sentence for each problem."""
        probes = self.observations(region)
        if not probes and len(self.names) > 1:
            return Health.UNKNOWN, ["no other region has reported its health"]
        evidence = [line for number, probe in probes.items() for line in _list_problems(self.names[number], probe)]
        evidence += self._explain_waiting(region)
        if (report := self.reports.get(region.number)) is not None and report.behind:
            evidence.append(report.behind)
        if probes and not any(probe.is_reachable for probe in probes.values()):
            return Health.UNHEALTHY, evidence
        return Health.DEGRADED if evidence else Health.HEALTHY, evidence

    def is_catching_up(self, region: Region) -> bool:
        """Returns whether the region reports that it turns clients away since it returned from an outage."""
        return region.number in self.reports and self.reports[region.number].is_catching_up

    def list_unreachable(self) -> list[str]:
        """Returns the names of the regions that are unreachable, even through other regions."""
        return [name for number, name in self.names.items() if number not in self._reached and self.reports]

    def classify_partition(self) -> Partition:
        """Returns the most severe kind of network partition that applies."""
        if not self.reports:
            return Partition.UNKNOWN
        if lost := 2 * len(self.list_unreachable()):
            if lost == len(self.names):
                return Partition.SPLIT
            return Partition.ISOLATED_MINORITY if lost < len(self.names) else Partition.ISOLATED_MAJORITY
        members = self.federation.charter.members()
        hears = {(by, of.number): probe.is_reachable for of in members for by, probe in self.observations(of).items()}
        reverse_links = [hears.get((of, by), False) for (by, of), heard in hears.items() if not heard]
        if not reverse_links:
            return Partition.NONE
        return Partition.ONE_WAY if all(reverse_links) else Partition.SINGLE_LINK

    def silent_ms(self, region: Region) -> int:
        """Returns for how many milliseconds no region has reached `region`, or 0 if some region reaches it now."""
        probes = self.observations(region).items()
        return min(
            (probe.silent_ms + self.age_ms(self.reports[by]) if probe.trouble else 0 for by, probe in probes), default=0
        )

    def find_backlog(self, source: Region, target: Region) -> Arrears | None:
        """Returns the last reported replication backlog from `source` to `target`, if any."""
        report = self._outlook.find_report(source.number)
        observation = None if report is None else report.find_observation(target.number)
        return None if observation is None else observation.arrears

    def estimate_data_loss(self, source: Region, target: Region) -> Risk | None:
        """Returns the replication backlog as the data that a failover would put at risk."""
        if (backlog := self.find_backlog(source, target)) is None:
            return None
        return Risk(operations=backlog.operations, bytes=backlog.bytes, rpo_ms=backlog.age_ms)

    def scan_age_ms(self, region: Region) -> int:
        """Returns how old the backlogs were in the region's last report, or 0 if it does not say."""
        report = self._outlook.find_report(region.number)
        return 0 if report is None else report.scan_age_ms

    def estimate_lag_at_loss_ms(self, source: Region, target: Region) -> int | None:
        """Returns an upper bound on the period whose writes `target` lacks from the lost `source`, or None if unknown.

        The period begins with the oldest change in the last reported backlog, or with the scan of that backlog if that
        is earlier. The source was lost before every region had seen a probe fail. It may only be cut off, and then
        serves clients until its lease expires, which ends the period.
        """
        report, backlog = self._outlook.find_report(source.number), self.find_backlog(source, target)
        probes = self.observations(source)
        if report is None or backlog is None or not report.scan_age_ms:
            return None
        if not probes or not all(probe.noticed_ms for probe in probes.values()):
            return None
        since_loss_ms = min(
            probe.silent_ms - probe.noticed_ms + self.age_ms(self.reports[by]) for by, probe in probes.items()
        )
        unreported_ms = max(0, self.age_ms(report) - since_loss_ms)
        return max(backlog.age_ms, report.scan_age_ms) + unreported_ms + LEASE_MS + CLOCKS_APART_MS

    def explain_lag_hold(self, source: Region, target: Region) -> str:
        """Returns why the lag limit forbids an automatic failover of a lost region, or an empty string."""
        config = self.federation.charter
        if not (config.auto_failover_seconds and (limit := config.auto_failover_lag_seconds_max)):
            return ""
        lag_ms = self.estimate_lag_at_loss_ms(source, target)
        if lag_ms is not None and lag_ms <= limit * 1000:
            return ""
        risk = f"the lag of {target.name} is unknown"
        if lag_ms is not None:
            risk = f"{target.name} may lack the last {format_duration(lag_ms / 1000)} of its writes"
        return (
            f"{source.name} is not failed over automatically: {risk}, and the limit is "
            f"{format_duration(limit)}; to accept the loss, run `dwctl failover region {source.name} --unplanned`"
        )

    def find_lag_hold(self, region: Region) -> str:
        """Returns `explain_lag_hold` for an unreachable region and its best target, or an empty string."""
        if not region.takes_writes or region.name not in self.list_unreachable():
            return ""
        target = self.choose_failover_target(region)
        return "" if target is None else self.explain_lag_hold(region, target)

    def lease_ms(self, region: Region) -> int:
        """Returns for how many milliseconds the region keeps accepting writes after it loses contact with a majority.

        The value comes from the region's last report. 0 means indefinitely.
        """
        report = self._outlook.find_report(region.number)
        return 0 if report is None else report.lease_ms

    def is_lost(self, region: Region, seconds: int) -> bool:
        """Returns whether no region reaches `region`, and a majority of regions has not reached it for `seconds`."""
        probes = self.observations(region).values()
        missing = sum(probe.silent_ms >= seconds * 1000 for probe in probes)
        return 2 * missing > len(self.names) and not any(probe.is_reachable for probe in probes)

    def choose_failover_target(self, region: Region) -> Region | None:
        """Returns the best failover target for `region` among the active regions not known to be down."""
        config = self.federation.charter
        active = (peer for peer in config.rank_failover_targets(region) if peer.state is RegionState.ACTIVE)
        return next((peer for peer in active if not peer.seeding and peer.name not in self.list_unreachable()), None)

    def should_take_over(self, region: Region) -> bool:
        """Returns whether an automatic failover of `region` is due, with the local region as its target."""
        own, seconds = self.federation.own, self.federation.charter.auto_failover_seconds
        return self.choose_failover_target(region) == own and self.is_lost(region, seconds)

    def _explain_waiting(self, region: Region) -> list[str]:
        """Explains why a forcibly failed-over (fenced) region stays closed, or why a lost one is not failed over."""
        report = self.reports.get(region.number)
        if region.state is RegionState.FENCED and report is not None:
            return [
                f"stays closed while {self.names[seen.region]} rejects its changes; "
                f"run `dwctl geo dead-letters list` in {region.name}"
                for seen in report.observations
                if seen.arrears and seen.arrears.parked and seen.region in self.names
            ]
        hold = describe_cooldown(self.federation.charter, self._outlook.now_unix_ms)
        if hold and region.takes_writes and region.name in self.list_unreachable():
            return [f"{hold}; run `dwctl failover region {region.name} --unplanned`"]
        return list(filter(None, [self.find_lag_hold(region)]))


def _list_problems(reporter: str, seen: Observation) -> list[str]:
    lines, backlog = [], seen.arrears
    if seen.trouble:
        silence = format_duration(seen.silent_ms / 1000)
        lines.append(f"unreachable from {reporter} for {silence} (phi {seen.phi:.0f}, {seen.trouble})")
    elif seen.is_outdated:
        lines.append(f"too old to replicate with {reporter}: upgrade it to 1.5 or later, and finalize that")
    elif seen.healing:
        lines.append(f"reachable from {reporter} again, but their Merkle trees are not yet verified to match")
    if backlog is not None and backlog.age_ms > LAG_MS_MAX:
        lines.append(f"{format_duration(backlog.age_ms / 1000)} behind {reporter}")
    if backlog is not None and backlog.parked:
        lines.append(f"changes rejected from {reporter}: {backlog.parked}")
    return lines
