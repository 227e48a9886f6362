"""The dependencies and steps that the failover jobs and `AutoFailover` share."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, Unavailable
from dwd.base.failovers import Failover
from dwd.base.frozen import frozen
from dwd.base.regions import FederationConfig, Region
from dwd.meta.client import MetaClient
from dwd.regions.failover import isolation
from dwd.regions.failover.catch_up import CatchUp
from dwd.regions.failover.core import transitions
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.reports import is_majority
from dwd.regions.failover.readiness import ReadinessMonitor
from dwd.regions.failover.region_prober import RegionProber
from dwd.regions.failover.write_gate import WriteGate
from dwd.regions.membership.config_paxos import STEP_SECONDS, ConfigPaxos
from dwd.regions.replication.anti_entropy import AntiEntropy
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Audience, histogram

CHANGE_SECONDS = 20.0

_RTO = histogram(
    "dwd.failover.rto",
    "Recovery time of the failovers completed by this node, by type",
    labels=("manner",),
    needed_by=Audience.AUDITORS,
)
_log = structlog.get_logger("dwd.failover")


@frozen
class FailoverContext:
    """A node's failover dependencies. Every method raises the same errors as `ConfigPaxos.change`."""

    meta: MetaClient
    paxos: ConfigPaxos
    gate: WriteGate
    prober: RegionProber
    anti_entropy: AntiEntropy
    clock: Clock
    readiness: ReadinessMonitor | None = None
    catch_up: CatchUp | None = None

    def soon(self) -> float:
        """Returns a monotonic deadline for one config change that starts now."""
        return self.clock.monotonic() + CHANGE_SECONDS

    async def read_config(self) -> FederationConfig:
        """Returns the newest federation config that this region has."""
        return (await self.paxos.read_federation(deadline=self.soon())).charter

    async def read_health_matrix(self) -> Matrix:
        """Returns this region's view of the health of all regions."""
        deadline = self.soon()
        federation = await self.paxos.read_federation(deadline=deadline)
        outlook = await self.prober.read_reports(deadline=deadline)
        is_catching_up, behind = self.prober.summarize_return(federation)  # newer than this region's stored report
        reports = tuple(
            replace(report, is_catching_up=is_catching_up, behind=behind)
            if report.region == federation.own.number
            else report
            for report in outlook.reports
        )
        return Matrix(federation, replace(outlook, reports=reports))

    async def describe_readiness(self, source: Region, target: Region, *, is_lost: bool = False) -> list[str]:
        """Returns lines of text that say why `target` may not be ready to replace `source`.

        These reasons can change at any time, so a job plan shows them as estimates, not as fixed parts of the plan.
        """
        return await self.readiness.describe(source, target, is_lost=is_lost) if self.readiness else []

    async def describe_stopped_buckets(self, source: Region, target: Region) -> list[str]:
        """Returns lines that name the buckets that do not serve without `source`, and the commands that fix them."""
        return await self.readiness.describe_stopped_buckets(source, target) if self.readiness else []

    async def change_config(
        self, amend: Callable[[FederationConfig], FederationConfig], *, without: int = 0
    ) -> FederationConfig:
        """Applies `amend` to the config that all regions share, and returns the result once a majority accepts it.

        `without` is the number of a region to exclude from the vote, or 0.
        """
        return await self.paxos.change(amend, without=without, deadline=self.soon())

    async def finish_failover(self, name: str, *, without: int = 0) -> Failover:
        """Completes a failover by applying the new config in the regions that it opens for writes.

        Returns the failover's record, with the measured RTO.
        """
        config = await self.read_config()
        record = transitions.require_not_canceled(config, name)
        source, target = config.region_by_number(record.source), config.region_by_number(record.target)
        await self.gate.fetch_status(config, target)
        if source.takes_writes:
            with suppress(Unavailable, DeadlineExceeded):  # it has no clients, and opens once it learns the config
                await self.gate.fetch_status(config, source)
        now = self.clock.unix_ms()
        config = await self.change_config(lambda newest: transitions.record_rto(newest, name, now), without=without)
        record = transitions.require_not_canceled(config, name)
        _RTO.record((record.rto_ms or 0) / 1000, manner=record.manner.value)
        _log.warning(
            "client traffic switched to another region",
            failover=name,
            source=source.name,
            target=target.name,
            by=record.by,
            hint="see `dwctl failover history`",
        )
        return record

    async def wait_for_lease_expiry(self, fenced: Region, lease_ms: int) -> None:
        """Waits until a fenced region can no longer acknowledge writes, even if it has not learned that it is fenced.

        A fenced region is one that an unplanned failover has closed to writes. It keeps writing while it can renew its
        lease by reaching a majority of regions. Regions that know of the failover refuse the renewal. This method
        therefore first sends the new config to the other regions, and then waits for the lease to expire.

        Raises Unavailable if the regions that did not receive the config are enough to renew the lease.
        """
        federation = await self.paxos.read_federation(deadline=self.soon())
        unaware: list[str] = []

        async def notify(region: Region) -> None:
            try:
                await self.paxos.exchange_config(
                    region, federation.charter, deadline=self.clock.monotonic() + STEP_SECONDS
                )
            except DwError:
                unaware.append(region.name)

        others = [region for region in federation.other_regions() if region.number != fenced.number]
        await for_each_concurrent(others, notify, at_once=len(others))
        if is_majority(len(unaware), len(federation.other_regions())):
            message = f"these regions may still renew the lease of {fenced.name}: {', '.join(sorted(unaware))}"
            raise Unavailable("failover.lease_renewable", message, hint="see `dwctl region health`")
        await asyncio.sleep((lease_ms + isolation.CLOCKS_APART_MS) / 1000)
