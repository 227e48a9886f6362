"""The job that takes a region out of its federation for good."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from dwd.base.errors import Conflict, Unavailable
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.strong_buckets import COPIES
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.regions.failover import job_spec
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core import transitions
from dwd.regions.failover.job_spec import FailoverSpec
from dwd.regions.failover.messages import RegionStanding

SETTLE_SECONDS = 5.0
LOOK_SECONDS = 0.2


class RegionRemoveKind:
    """Implements `JobKind`. It runs in a region that stays."""

    name = "region.remove"

    def __init__(self, parts: FailoverContext) -> None:
        self._parts = parts

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        federation = await self._parts.paxos.federation(deadline=self._parts.soon())
        region = job_spec.region_in(federation.charter, arguments)
        if region == federation.own:
            raise Conflict(
                "failover.own_region",
                "a region cannot remove itself",
                hint="run the command in a region that will remain",
            )
        transitions.remove(federation.charter, region.number)
        dangers = await self._dangers(federation.charter, region, force=force)
        alone = await job_spec.lone_decision(self._parts, region, force=force)
        without = region.number if alone else 0
        return JobPlan(
            steps=("remove",),
            lines=_consequences(federation.charter, region),
            warnings=(*dangers, *alone),
            details=FailoverSpec(
                source=region.number, target=federation.own.number, without=without, forced=force
            ).encoded(),
        )

    async def run(self, job: RunningJob) -> None:
        order, proven = job_spec.spec_of(job), await self._parts.charter()
        region = proven.numbered(order.source)
        if region.state is RegionState.REMOVED:
            return
        if not order.forced:
            await self._dangers(proven, region, force=False)

        def amend(charter: FederationConfig) -> FederationConfig:
            if charter.revision != proven.revision:  # it may have been open meanwhile
                raise Unavailable("failover.charter_changed", "the regions have changed since the plan was created")
            return transitions.remove(charter, order.source)

        await self._parts.change(amend, without=order.without)

    async def verify(self, job: RunningJob) -> None:
        region = (await self._parts.charter()).numbered(job_spec.spec_of(job).source)
        job.conclude(f"region {region.name} is {region.state.name.lower()}")

    async def cancelled(self, job: RunningJob) -> None:
        """Undoes nothing: the one step is for good."""

    async def _dangers(self, charter: FederationConfig, region: Region, *, force: bool) -> list[str]:
        """Returns what could be lost. Raises SafetyRefused for the first of it, without `force`."""
        name, found = region.name, list[str]()

        def note(code: str, danger: str, advice: str) -> None:
            found.append(job_spec.overridden(code, danger, advice, force=force))

        if broken := ", ".join(_broken_strong_buckets(charter, region)):
            danger = f"these strong buckets would lose their majority or their second copy: {broken}"
            note("failover.strong_voter", danger, "run `dwctl geo bucket NAME --consistency local` first")
        if region.witness:
            return found
        if region.takes_writes:
            note("failover.not_drained", f"{name} still accepts writes", f"run `dwctl region drain {name}` first")
        heirs = job_spec.successors_of(charter, region)
        try:
            for heir in heirs:
                if why := await self._parts.gate.why_behind(charter, heir, region):
                    danger = f"{why}; without {name} it may lose later writes, and serve deleted objects again"
                    note("failover.old_disks", danger, job_spec.await_catching_up(heir))
            standing = await self._parts.gate.standing(charter, region, *heirs)
        except Unavailable:
            note(
                "failover.unreachable",
                f"cannot verify that {name} has replicated all its changes",
                "bring all regions back online",
            )
            return found
        if standing.stranded:
            danger = f"no other active region stores these buckets: {', '.join(standing.stranded)}"
            note("failover.only_region", danger, "replicate them to another active region")
        if not await self._settles(charter, region, standing):
            note(
                "failover.unsent",
                f"{name} has changes that are not replicated yet",
                "wait for replication (run `dwctl geo status` in that region)",
            )
        return found

    async def _settles(self, charter: FederationConfig, region: Region, standing: RegionStanding) -> bool:
        """Gives it a moment for the changes of others that it passes on: while those write it always has some."""
        limit, heirs = self._parts.clock.monotonic() + SETTLE_SECONDS, job_spec.successors_of(charter, region)
        while not standing.is_settled and self._parts.clock.monotonic() < limit:
            await asyncio.sleep(LOOK_SECONDS)
            standing = await self._parts.gate.standing(charter, region, *heirs, mark=standing.mark)
        return standing.is_settled


def _broken_strong_buckets(charter: FederationConfig, region: Region) -> list[str]:
    """Returns the strong buckets that cannot keep their promise without the region."""
    left = {one.number for one in charter.members()} - {region.number}
    return [
        pact.bucket
        for pact in charter.pacts
        if region.number in pact.voters
        and (len(left.intersection(pact.voters)) < pact.majority or len(left.intersection(pact.holders)) < COPIES)
    ]


def _consequences(charter: FederationConfig, region: Region) -> tuple[str, ...]:
    lines = [f"{region.name} is removed permanently and cannot rejoin"]
    if not region.witness:
        lines.append(
            "it stops serving clients once it learns of the removal; it keeps its copies of objects and access keys"
        )
    if len(charter.members()) == transitions.AUTOMATIC_MEMBERS_MIN:
        lines.append("two regions remain: if one is lost, there is no majority and no automatic failover")
    return tuple(lines)
