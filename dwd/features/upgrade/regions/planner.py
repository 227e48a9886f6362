"""Plans a regional rollout: runs each region's pre-flight checks, and finds the regions that can take its traffic."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from dwd.base.errors import DeadlineExceeded, DwError, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.base.regions import Region
from dwd.base.units import first_few, format_duration
from dwd.features.upgrade.regions.agent import RegionAgent
from dwd.features.upgrade.regions.core.claims import has_clients, takers
from dwd.features.upgrade.regions.core.spec import RolloutSpec
from dwd.features.upgrade.regions.core.values import RAMP_WEIGHTS, RegionalRollout, RegionStep
from dwd.features.upgrade.regions.messages import PlanRegion
from dwd.features.upgrade.roll import NOTHING_TO_DO
from dwd.meta.jobs.kinds import JobPlan
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.job_spec import overridden
from dwd.regions.membership.ports import UNKNOWN_METHOD

CLAIM = "claim the regions"
TOO_OLD = "upgrade.region_too_old"


@frozen
class _Turn:
    leg: RegionStep | None
    """None for a region that runs the release already."""
    line: str
    warnings: Sequence[str] = ()


async def plan_rollout(spec: RolloutSpec, agent: RegionAgent, failover: FailoverContext, *, force: bool) -> JobPlan:
    """Returns the plan. Raises NotFound, SafetyRefused, and whatever any region's pre-flight raises."""
    matrix = await failover.matrix()
    turns = [
        await _turn(region, spec, agent, failover, matrix, force=force) for region in spec.turns(matrix.federation)
    ]
    legs = tuple(one.leg for one in turns if one.leg is not None)
    if not legs:
        message = f"these regions run {spec.target} already"
        raise SafetyRefused(NOTHING_TO_DO, message, hint="see `dwctl upgrade status` in each")
    lines = [one.line for one in turns]
    if not all(leg.in_place for leg in legs):
        ladder, gates = "-".join(map(str, RAMP_WEIGHTS)), ", ".join(map(str, spec.gates))
        lines.append(f"clients come back by {ladder} %, each held for {format_duration(spec.hold_seconds)} on the SLOs")
        lines.append(f"these weights wait for an approval: {gates} %" if gates else "no weight waits for an approval")
    return JobPlan(
        steps=(CLAIM, *(f"region {leg.region}" for leg in legs)),
        lines=tuple(lines),
        warnings=tuple(warning for one in turns for warning in one.warnings),
        details=to_json(RegionalRollout(job=0, target=spec.target, legs=legs)),
    )


@contextmanager
def region_errors(region: Region) -> Iterator[None]:
    """Adds the region's name to errors raised in the block."""
    try:
        yield
    except DwError as error:
        if error.code == UNKNOWN_METHOD:
            raise SafetyRefused(
                TOO_OLD,
                f"no node at the endpoints of region {region.name} knows upgrades",
                hint="switch one of them by hand: `dwd slot activate RELEASE`",
            ) from error
        if region.name not in error.message.split():
            error.message = f"in region {region.name}: {error.message}"
        raise


async def _turn(
    region: Region, spec: RolloutSpec, agent: RegionAgent, failover: FailoverContext, matrix: Matrix, *, force: bool
) -> _Turn:
    name = region.name
    try:
        with region_errors(region):
            plan = await agent.ask(region, PlanRegion(arguments=spec.roll))
    except (Unavailable, DeadlineExceeded) as error:
        hint = "bring it back, or name the others with --region and upgrade it later"
        raise SafetyRefused("upgrade.region_unreachable", error.message, hint=hint) from error
    if plan.upgraded:
        return _Turn(leg=None, line=f"{name} runs {spec.target} already")
    warnings = [f"{name}: {warning}" for warning in plan.warnings]
    if has_clients(region):
        others = takers(matrix, region)
        if not (danger := await _why_clients_stay(region, others, failover, matrix)):
            line = f"{name} sends its clients to the other regions, and is upgraded to {spec.target}"
            return _Turn(leg=RegionStep(region=name), line=line, warnings=warnings)
        danger += f", so {name} keeps its clients while it is upgraded"
        warnings.append(overridden("upgrade.no_stand_in", danger, "see `dwctl region health`", force=force))
    line = f"{name} is upgraded to {spec.target} with its weight as it is"
    return _Turn(leg=RegionStep(region=name, in_place=True), line=line, warnings=warnings)


async def _why_clients_stay(region: Region, others: Sequence[Region], failover: FailoverContext, matrix: Matrix) -> str:
    if not others:
        return "no other region can take its clients"
    found = await failover.gate.standing(matrix.federation.charter, region, *others, without_accounts=True)
    return f"no other region holds the buckets {first_few(found.stranded)}" if found.stranded else ""
