"""What a failover promises, checked at the moment when the first region learns of each change of the config."""

from collections import defaultdict
from collections.abc import Sequence

from dwd.base.failovers import Failover, FailoverKind, Outcome
from dwd.base.regions import FederationConfig, Region, RegionState
from tests.sim.failovers.site import JobSite
from tests.sim.regions.report import Report

PLANNED = frozenset({FailoverKind.PLANNED, FailoverKind.BACK, FailoverKind.DRAIN})


class Promises:
    """Follows keys that are written once and never deleted. Each begins with the name of the region that wrote it."""

    def __init__(self, report: Report, sites: Sequence[JobSite], config: FederationConfig) -> None:
        self._report, self.config = report, config
        self._sites = {site.region.number: site for site in sites}
        self._storing = [site for site in sites if not site.region.witness]
        self.acknowledged: defaultdict[str, set[str]] = defaultdict(set)
        self._switched: set[str] = set()
        self._before_fence: dict[str, dict[str, set[str]]] = {}
        """For each fenced region: what the regions that have stayed open had acknowledged when it was fenced."""
        self._silenced: dict[str, int] = {}
        """The epoch in which a finished job has said that the region rejects writes."""

    def applied(self, site: JobSite, _command: object) -> None:
        federation = site.meta.view.federation()
        if federation is None or federation.charter.revision <= self.config.revision:
            return
        before, self.config = self.config, federation.charter
        if not any(region.takes_writes for region in self.config.regions):
            self._report.fail("one-open", f"no region is open in revision {self.config.revision}")
        for record in self.config.failovers:
            if record.outcome is Outcome.DONE and record.name not in self._switched:
                self._switched.add(record.name)
                self._report.note(site.name, "switched", record.manner.value)
                self._check_switch(record)
        for region in self.config.regions:
            self._follow_fence(before.region_by_number(region.number), region)

    def written(self, site: JobSite, key: str, *, at_quorum: bool) -> None:
        self.acknowledged[site.name].add(key)
        self._report.note(site.name, "acknowledged", "quorum" if at_quorum else "local")
        region = self.config.region_by_name(site.name)
        if region.state is RegionState.FENCED and self._silenced.get(site.name) == region.epoch:
            self._report.fail("one-writer", f"{site.name} acknowledged {key} after the failover said it would not")
        holders = [one.name for one in self._storing if at_quorum and key in one.keys()]  # noqa: SIM118
        if at_quorum and len(holders) * 2 <= len(self._storing):
            self._report.fail("quorum", f"{key} was acknowledged with copies only in {holders}")

    def silence(self, region: Region) -> None:
        """Notes that a job has promised that this region, as the job fenced it, acknowledges no more writes."""
        self._silenced[region.name] = region.epoch
        self._report.note(region.name, "silenced")

    def check_all_arrived(self) -> None:
        for site in self._storing:
            self._require("no-lost-write", site, set().union(*self.acknowledged.values()), "in the end")

    def _check_switch(self, record: Failover) -> None:
        if record.manner in PLANNED:
            source = self._sites[record.source]
            own = {key for key in source.keys() if key.startswith(f"{source.name}/")}  # noqa: SIM118
            self._require("planned-loses-nothing", self._sites[record.target], own, f"after {record.name}")

    def _follow_fence(self, was: Region, now: Region) -> None:
        if now.state is not RegionState.ACTIVE:
            for earlier in self._before_fence.values():
                earlier.pop(now.name, None)
        if now.epoch > was.epoch:
            peers = [one.name for one in self.config.regions if one.takes_writes]
            self._before_fence[now.name] = {name: set(self.acknowledged[name]) for name in peers}
        if now.state is RegionState.ACTIVE and (earlier := self._before_fence.pop(now.name, None)) is not None:
            self._report.note(now.name, "readmitted")
            for name, keys in earlier.items():
                self._require("returns-current", self._sites[now.number], keys, "when it reopens")
                peer = self._sites[self.config.region_by_name(name).number]
                self._require("returns-current", peer, self.acknowledged[now.name], f"when {now.name} reopens")

    def _require(self, checker: str, site: JobSite, keys: set[str], when: str) -> None:
        if missing := sorted(keys - site.keys()):
            self._report.fail(checker, f"{site.name} lacks {missing[0]} and {len(missing) - 1} more {when}")
