"""Plans a regional rollout: runs each region's pre-flight checks, and finds the regions that can take its traffic."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from dwd.base.errors import DeadlineExceeded, DwError, SafetyRefused, Unavailable
from dwd.base.json_form import to_json
from dwd.base.regions import Region
from dwd.base.units import first_few, format_duration
from dwd.failover.core.verdicts import Matrix
from dwd.failover.orders import overridden
from dwd.failover.parts import FailoverParts
from dwd.federation.ports import UNKNOWN_METHOD
from dwd.jobs.kinds import JobPlan
from dwd.upgrade.regions.core.claims import has_clients, takers
from dwd.upgrade.regions.core.values import RUNGS, Itinerary, Leg
from dwd.upgrade.regions.core.wishes import Wishes
from dwd.upgrade.regions.messages import PlanRegion
from dwd.upgrade.regions.steward import Steward
from dwd.upgrade.roll import NOTHING_TO_DO

CLAIM = "claim the regions"
TOO_OLD = "upgrade.region_too_old"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Turn:
    leg: Leg | None
    """None for a region that runs the release already."""
    line: str
    warnings: Sequence[str] = ()


async def planned(wishes: Wishes, steward: Steward, failover: FailoverParts, *, force: bool) -> JobPlan:
    """Returns the plan. Raises NotFound, SafetyRefused, and whatever any region's pre-flight raises."""
    matrix = await failover.matrix()
    turns = [
        await _turn(region, wishes, steward, failover, matrix, force=force)
        for region in wishes.turns(matrix.federation)
    ]
    legs = tuple(one.leg for one in turns if one.leg is not None)
    if not legs:
        message = f"these regions run {wishes.target} already"
        raise SafetyRefused(NOTHING_TO_DO, message, hint="see `dwctl upgrade status` in each")
    lines = [one.line for one in turns]
    if not all(leg.in_place for leg in legs):
        ladder, gates = "-".join(map(str, RUNGS)), ", ".join(map(str, wishes.gates))
        lines.append(
            f"clients come back by {ladder} %, each held for {format_duration(wishes.hold_seconds)} on the SLOs"
        )
        lines.append(f"these weights wait for an approval: {gates} %" if gates else "no weight waits for an approval")
    return JobPlan(
        steps=(CLAIM, *(f"region {leg.region}" for leg in legs)),
        lines=tuple(lines),
        warnings=tuple(warning for one in turns for warning in one.warnings),
        details=to_json(Itinerary(job=0, target=wishes.target, legs=legs)),
    )


@contextmanager
def naming(region: Region) -> Iterator[None]:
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
    region: Region, wishes: Wishes, steward: Steward, failover: FailoverParts, matrix: Matrix, *, force: bool
) -> _Turn:
    name = region.name
    try:
        with naming(region):
            plan = await steward.ask(region, PlanRegion(arguments=wishes.roll))
    except (Unavailable, DeadlineExceeded) as error:
        hint = "bring it back, or name the others with --region and upgrade it later"
        raise SafetyRefused("upgrade.region_unreachable", error.message, hint=hint) from error
    if plan.upgraded:
        return _Turn(leg=None, line=f"{name} runs {wishes.target} already")
    warnings = [f"{name}: {warning}" for warning in plan.warnings]
    if has_clients(region):
        others = takers(matrix, region)
        if not (danger := await _why_clients_stay(region, others, failover, matrix)):
            line = f"{name} sends its clients to the other regions, and is upgraded to {wishes.target}"
            return _Turn(leg=Leg(region=name), line=line, warnings=warnings)
        danger += f", so {name} keeps its clients while it is upgraded"
        warnings.append(overridden("upgrade.no_stand_in", danger, "see `dwctl region health`", force=force))
    line = f"{name} is upgraded to {wishes.target} with its weight as it is"
    return _Turn(leg=Leg(region=name, in_place=True), line=line, warnings=warnings)


async def _why_clients_stay(region: Region, others: Sequence[Region], failover: FailoverParts, matrix: Matrix) -> str:
    if not others:
        return "no other region can take its clients"
    found = await failover.gate.standing(matrix.federation.charter, region, *others, without_accounts=True)
    return f"no other region holds the buckets {first_few(found.stranded)}" if found.stranded else ""
