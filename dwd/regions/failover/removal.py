"""The job that permanently removes a region from its federation."""

import asyncio
from collections.abc import Mapping

from dwd.base.errors import Conflict, Unavailable
from dwd.base.regions import FederationConfig, Region, RegionState
from dwd.base.strong_buckets import COPIES
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob
from dwd.regions.failover import job_spec
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core import transitions
from dwd.regions.failover.job_spec import FailoverSpec
from dwd.regions.failover.messages import RegionStanding

SETTLE_SECONDS = 5.0
LOOK_SECONDS = 0.2


class RegionRemoveKind(JobKind):
    """The job that removes a region. It runs in one of the regions that remain. A removal is permanent."""

    name = "region.remove"

    def __init__(self, parts: FailoverContext) -> None:
        self._parts = parts

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        federation = await self._parts.paxos.read_federation(deadline=self._parts.soon())
        region = job_spec.parse_region_argument(federation.charter, arguments)
        if region == federation.own:
            raise Conflict(
                "failover.own_region",
                "a region cannot remove itself",
                hint="run the command in a region that will remain",
            )
        transitions.remove(federation.charter, region.number)
        dangers = await self._check_dangers(federation.charter, region, force=force)
        quorum_warnings = await job_spec.check_majority(self._parts, region, force=force)
        without = region.number if quorum_warnings else 0
        return JobPlan(
            steps=("remove",),
            lines=_describe_consequences(federation.charter, region),
            warnings=(*dangers, *quorum_warnings),
            details=FailoverSpec(
                source=region.number, target=federation.own.number, without=without, forced=force
            ).encode(),
        )

    async def run(self, job: RunningJob) -> None:
        spec, checked_config = job_spec.spec_of(job), await self._parts.read_config()
        region = checked_config.region_by_number(spec.source)
        if region.state is RegionState.REMOVED:
            return
        if not spec.forced:
            await self._check_dangers(checked_config, region, force=False)

        def remove_region(charter: FederationConfig) -> FederationConfig:
            if charter.revision != checked_config.revision:  # the region may have reopened meanwhile
                raise Unavailable("failover.charter_changed", "the regions have changed since the plan was created")
            return transitions.remove(charter, spec.source)

        await self._parts.change_config(remove_region, without=spec.without)

    async def verify(self, job: RunningJob) -> None:
        """Records the region's final state as the job's summary."""
        region = (await self._parts.read_config()).region_by_number(job_spec.spec_of(job).source)
        job.conclude(f"region {region.name} is {region.state.name.lower()}")

    async def _check_dangers(self, charter: FederationConfig, region: Region, *, force: bool) -> list[str]:
        """Returns warnings about what could be lost. Without `force`, raises SafetyRefused for the first danger."""
        name, warnings = region.name, list[str]()

        def warn_or_refuse(code: str, danger: str, advice: str) -> None:
            warnings.append(job_spec.require_force(code, danger, advice, force=force))

        if broken := ", ".join(_find_endangered_buckets(charter, region)):
            danger = f"these strong buckets would lose their majority or their second copy: {broken}"
            warn_or_refuse("failover.strong_voter", danger, "run `dwctl geo bucket NAME --consistency local` first")
        if region.witness:
            return warnings
        if region.takes_writes:
            warn_or_refuse(
                "failover.not_drained", f"{name} still accepts writes", f"run `dwctl region drain {name}` first"
            )
        successors = job_spec.successors_of(charter, region)
        try:
            for successor in successors:
                if why := await self._parts.gate.why_behind(charter, successor, region):
                    danger = f"{why}; without {name} it may lose later writes, and serve deleted objects again"
                    warn_or_refuse("failover.old_disks", danger, job_spec.build_catch_up_hint(successor))
            standing = await self._parts.gate.fetch_status(charter, region, *successors)
        except Unavailable:
            warn_or_refuse(
                "failover.unreachable",
                f"cannot verify that {name} has replicated all its changes",
                "bring all regions back online",
            )
            return warnings
        if standing.stranded:
            danger = f"no other active region stores these buckets: {', '.join(standing.stranded)}"
            warn_or_refuse("failover.only_region", danger, "replicate them to another active region")
        if not await self._wait_until_caught_up(charter, region, standing):
            warn_or_refuse(
                "failover.unsent",
                f"{name} has changes that are not replicated yet",
                "wait for replication (run `dwctl geo status` in that region)",
            )
        return warnings

    async def _wait_until_caught_up(self, charter: FederationConfig, region: Region, standing: RegionStanding) -> bool:
        """Waits briefly for the region's backlog to drain, and returns whether it did.

        The region forwards the changes of other regions, so it always has a small backlog while they take writes.
        """
        deadline, successors = self._parts.clock.monotonic() + SETTLE_SECONDS, job_spec.successors_of(charter, region)
        while not standing.is_caught_up and self._parts.clock.monotonic() < deadline:
            await asyncio.sleep(LOOK_SECONDS)
            standing = await self._parts.gate.fetch_status(charter, region, *successors, mark=standing.mark)
        return standing.is_caught_up


def _find_endangered_buckets(charter: FederationConfig, region: Region) -> list[str]:
    """Returns the strongly consistent buckets that would lose their majority or second copy without the region."""
    remaining = {member.number for member in charter.members()} - {region.number}
    return [
        pact.bucket
        for pact in charter.pacts
        if region.number in pact.voters
        and (
            len(remaining.intersection(pact.voters)) < pact.majority
            or len(remaining.intersection(pact.holders)) < COPIES
        )
    ]


def _describe_consequences(charter: FederationConfig, region: Region) -> tuple[str, ...]:
    lines = [f"{region.name} is removed permanently and cannot rejoin"]
    if not region.witness:
        lines.append(
            "it stops serving clients once it learns of the removal; it keeps its copies of objects and access keys"
        )
    if len(charter.members()) == transitions.AUTOMATIC_MEMBERS_MIN:
        lines.append("two regions remain: if one is lost, there is no majority and no automatic failover")
    return tuple(lines)
