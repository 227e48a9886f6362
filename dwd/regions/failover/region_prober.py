"""Probes the other regions, and stores each region's report of which regions it can reach.

The reports are stored in the control Raft group, which holds the cluster-wide state. Only that group's leader sends
probes, so the traffic between two regions does not grow with their size. Any node can answer a probe, but needs a
linearizable read of its control group to do so. A region that has lost its quorum therefore appears to be down.
"""

import math
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.failovers import Partition
from dwd.base.ids import CONTROL_GROUP, RegionId
from dwd.base.regions import Federation, Region, RegionState
from dwd.meta.client import MetaClient
from dwd.meta.codec import decode_value, encode_value
from dwd.meta.core.control.replication.commands import GetCharter, GetOutlook, KeepOutlook
from dwd.meta.core.control.replication.federation_config import decode_federation
from dwd.regions.failover import isolation
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.phi import Detector
from dwd.regions.failover.core.reports import (
    FRESH_MS,
    RENEW_MS,
    Arrears,
    Observation,
    Outlook,
    RegionReport,
    total_backlog,
)
from dwd.regions.failover.messages import Probe
from dwd.regions.membership.admission import require_admitted
from dwd.regions.membership.ports import Audience as Askers
from dwd.regions.membership.ports import Links
from dwd.regions.replication.anti_entropy import AntiEntropy
from dwd.regions.replication.lag_watch import REST_SECONDS_MAX, LagWatch
from dwd.regions.settings import WhenCutOff
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, Reading, gauge
from dwd.runtime.worker import Progress

PROBE_SECONDS = 2.0
ANSWER_SECONDS = 3.0

_HEALTH = gauge(
    "dwd.region.health",
    "1 for the current health and state of each region",
    "{region}",
    labels=("region", "health", "state"),
    needed_by=Audience.ON_CALL,
)
_PHI = gauge(
    "dwd.region.phi",
    "Suspicion level that a region is down; 8 or more counts as unreachable",
    "{phi}",
    labels=("region",),
    needed_by=Audience.ON_CALL,
)
_PARTITION = gauge(
    "dwd.region.partition",
    "1 for the type of network partition that this region observes",
    "{partition}",
    labels=("kind",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.failover")


class RegionProber:
    """The worker that probes the other regions.

    `latest` is the most recent reachability matrix. It is None unless this node leads the control group.
    """

    name = "failover.lookout"

    def __init__(
        self, *, meta: MetaClient, links: Links, lag: LagWatch, anti_entropy: AntiEntropy, clock: Clock
    ) -> None:
        self._meta = meta
        self._links = links
        self._lag = lag
        self._anti_entropy = anti_entropy
        self._clock = clock
        self._detectors: dict[RegionId, Detector] = {}
        self._missing: tuple[RegionId, ...] = ()
        self._seen = self._kept = Outlook()
        self.latest: Matrix | None = None
        self.idle_seconds = PROBE_SECONDS
        self.summarize_return: Callable[[Federation], tuple[bool, str]] = lambda _: (False, "")
        """Returns `is_catching_up` and `behind` for this region's report."""
        self.is_outdated: Callable[[Region, float], Awaitable[bool]] | None = None
        """Returns, by a deadline, whether a region is too old to replicate with."""
        links.serve(Probe, self._serve_probe)

    async def read_reports(self, *, deadline: float) -> Outlook:
        """Returns the reports stored in the control group. Raises as `MetaClient` does."""
        row = await self._meta.read(GetOutlook(), deadline=deadline)
        return replace(decode_value(Outlook, row.outlook), now_unix_ms=self._clock.unix_ms())

    @contextmanager
    def export_gauges(self) -> Iterator[None]:
        """Exports the gauges while the context is open."""
        with ExitStack() as stack:
            stack.callback(_HEALTH.watch(lambda: _read_health_gauge(self.latest)))
            stack.callback(_PHI.watch(lambda: _read_phi_gauge(self.latest)))
            stack.callback(_PARTITION.watch(lambda: _read_partition_gauge(self.latest)))
            yield

    async def work(self) -> Progress:
        """Probes the other regions, and stores the reports after an urgent change or when a renewal is due."""
        federation = self._meta.view.federation()
        if federation is None or federation.own.state is RegionState.REMOVED or not self._meta.leads(CONTROL_GROUP):
            self.latest = None
            return Progress.IDLE
        if self.latest is None or abs(self._clock.unix_ms() - self._seen.now_unix_ms) > FRESH_MS:
            self._seen, self._kept, self._detectors = (
                await self.read_reports(deadline=self._new_deadline()),
                Outlook(),
                {},
            )
        outlook = self._seen = await self._probe_regions(federation)
        before, self.latest = self.latest, Matrix(federation, outlook)
        if (kind := self.latest.classify_partition()) is not (
            Partition.NONE if before is None else before.classify_partition()
        ):
            _log.warning(
                "network partition between regions changed",
                kind=kind.value,
                description=kind.description,
                out_of_reach=self.latest.list_unreachable(),
                hint="see `dwctl region health`",
            )
        is_timed = self._lease_ms(federation) or federation.charter.auto_failover_lag_seconds_max
        is_due = is_timed or abs(outlook.now_unix_ms - self._kept.now_unix_ms) >= RENEW_MS
        if is_due or outlook.get_urgent_fields() != self._kept.get_urgent_fields():
            await self._meta.control(KeepOutlook(outlook=encode_value(outlook)), deadline=self._new_deadline())
            self._kept = outlook
        return Progress.IDLE

    async def _probe_regions(self, federation: Federation) -> Outlook:
        own, others = federation.own.number, federation.other_regions()
        reports = {entry.region: entry for entry in self._seen.reports}
        observations: dict[RegionId, Observation] = {}
        began_unix_ms, lease_ms = self._clock.unix_ms(), self._lease_ms(federation)
        request = Probe(missing=self._missing, epoch=federation.own.epoch if lease_ms else 0)

        async def probe(region: Region) -> None:
            observations[region.number], received = await self._probe(
                region, request, self._get_detector(own, region.number)
            )
            for entry in received:
                previous = reports.get(entry.region)
                if previous is None or entry.region == region.number or entry.at_unix_ms > previous.at_unix_ms:
                    reports[entry.region] = entry

        await for_each_concurrent(others, probe, at_once=len(others))
        self._missing = tuple(sorted(number for number, result in observations.items() if result.trouble))
        now = self._clock.unix_ms()
        for peer in () if federation.own.witness else federation.peers():
            if not observations[peer.number].is_reachable:
                self._anti_entropy.start_sync_check(peer.number)
        healing = self._anti_entropy.is_sync_pending
        own_observations = tuple(
            replace(
                observations[member.number],
                arrears=self._sum_backlog(member),
                healing=healing(member.number),
            )
            for member in others
        )
        report = RegionReport(region=own, at_unix_ms=now, observations=own_observations, lease_ms=lease_ms)
        is_catching_up, behind = self.summarize_return(federation)
        report = replace(report, is_catching_up=is_catching_up, behind=behind)
        has_majority = report.has_majority()
        if federation.charter.auto_failover_lag_seconds_max:
            report = self._add_lag_limit_times(report)
            has_majority = report.has_two_way_majority(reports)
        before = None if has_majority else self._seen.find_report(own)
        reports[own] = replace(report, majority_unix_ms=(before and before.majority_unix_ms) or began_unix_ms)
        members = federation.charter.members()
        return Outlook(
            now_unix_ms=now, reports=tuple(reports[member.number] for member in members if member.number in reports)
        )

    async def _probe(
        self, region: Region, request: Probe, detector: Detector
    ) -> tuple[Observation, tuple[RegionReport, ...]]:
        began, began_unix_ms = self._clock.monotonic(), self._clock.unix_ms()
        try:
            response = await self._links.ask(region, request, deadline=self._new_deadline())
        except DwError as error:
            now = self._clock.monotonic()
            silent_ms = int((now - detector.heard_at) * 1000)
            return Observation(region=region.number, trouble=error.code, phi=detector.phi(now), silent_ms=silent_ms), ()
        detector.record_response(self._clock.monotonic())
        # Use the request's start time, so that relaying a report never makes it look newer.
        reports = response.shift_to_clock(began_unix_ms)
        observation = Observation(region=region.number, round_trip_ms=int((detector.heard_at - began) * 1000))
        with suppress(DwError):  # the next round asks again
            if self.is_outdated and await self.is_outdated(region, began + ANSWER_SECONDS):
                observation = replace(observation, is_outdated=True)
        return observation, reports

    def _lease_ms(self, federation: Federation) -> int:
        refuses = isolation.get_isolation_policy(self._meta.view, federation) is WhenCutOff.REFUSE_WRITES
        return isolation.LEASE_MS if refuses else 0

    def _get_detector(self, own: RegionId, region: RegionId) -> Detector:
        """Returns the region's failure detector, which a new leader initializes from the last stored report.

        Time during which no node probed does not count as silence.
        """
        if region not in self._detectors:
            report = self._seen.find_report(own)
            last_probe = None if report is None else report.find_observation(region)
            if last_probe is not None and last_probe.healing:
                self._anti_entropy.start_sync_check(region)
            since = self._clock.monotonic() - (0 if last_probe is None else last_probe.silent_ms / 1000)
            self._detectors[region] = Detector(expected_seconds=self.idle_seconds, since=since)
        return self._detectors[region]

    def _sum_backlog(self, region: Region) -> Arrears | None:
        if self._lag.age_seconds > 2 * REST_SECONDS_MAX:
            return None
        parts = (part for part in self._lag.backlogs if part.region == region.number)
        return total_backlog(parts, self._clock.unix_ms())

    def _add_lag_limit_times(self, report: RegionReport) -> RegionReport:
        """Adds the times from which `Matrix.estimate_lag_at_loss_ms` bounds the writes at risk."""
        previous, scan_seconds = self._seen.find_report(report.region), self._lag.oldest_scan_seconds

        def add_noticed(probe: Observation) -> Observation:
            last = None if previous is None else previous.find_observation(probe.region)
            noticed_ms = (last.noticed_ms if last else 0) or max(1, probe.silent_ms)
            return replace(probe, noticed_ms=noticed_ms) if probe.trouble else probe

        return replace(
            report,
            observations=tuple(map(add_noticed, report.observations)),
            scan_age_ms=0 if math.isinf(scan_seconds) else int(scan_seconds * 1000) + 1,
        )

    async def _serve_probe(self, asker: Region, probe: Probe) -> Outlook:
        if probe.epoch and (
            newest := decode_federation(await self._meta.read(GetCharter(), deadline=self._new_deadline()))
        ):
            require_admitted(newest.charter.region_by_number(asker.number), probe.epoch, Askers.MEMBERS)
        outlook, federation = await self.read_reports(deadline=self._new_deadline()), self._meta.view.federation()
        wanted = () if federation is None else (federation.own.number, *probe.missing)
        return replace(outlook, reports=tuple(report for report in outlook.reports if report.region in wanted))

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + ANSWER_SECONDS


def _read_health_gauge(matrix: Matrix | None) -> Reading:
    if matrix is None:
        return ()
    return [
        (1, {"region": region.name, "health": matrix.health(region)[0].value, "state": region.state.name.lower()})
        for region in matrix.federation.charter.members()
    ]


def _read_phi_gauge(matrix: Matrix | None) -> Reading:
    if matrix is None:
        return ()
    own = matrix.reports[matrix.federation.own.number]
    return [(probe.phi, {"region": matrix.names[probe.region]}) for probe in own.observations]


def _read_partition_gauge(matrix: Matrix | None) -> Reading:
    return () if matrix is None else [(1, {"kind": matrix.classify_partition().value})]
