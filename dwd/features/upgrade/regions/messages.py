"""Defines the requests that the coordinator of a multi-region upgrade sends to each region, including its own."""

from __future__ import annotations

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.features.upgrade.regions.core.values import RegionProgress, Warrant
from dwd.meta.core.control.job_rows import JobArgument
from dwd.regions.membership.ports import Ask


@frozen
class RegionPlan:
    """The reply of a region whose pre-flight checks allow the upgrade."""

    upgraded: bool = False
    """Whether the region already runs the release."""
    warnings: tuple[str, ...] = ()


@frozen
class PlanRegion(Ask[RegionPlan]):
    """Asks a region to plan "upgrade.roll" with these arguments. Raises whatever its pre-flight raises."""

    arguments: tuple[JobArgument, ...]


@frozen
class SteerRegion(Ask[RegionProgress]):
    """Claims a region for a job, and sets its weight unless `percent` is None."""

    warrant: Warrant
    percent: int | None = None


@frozen
class RollRegion(Ask[RegionProgress]):
    """Asks a region to start "upgrade.roll", unless it has done so since it was claimed."""

    warrant: Warrant
    arguments: tuple[JobArgument, ...]


@frozen
class DismissRegion(Ask[RegionProgress]):
    """Ends the claim of a job, which gives the region its full weight. Another job's claim stays."""

    warrant: Warrant


@frozen
class Claimant:
    """The job that has claimed a region, and the region that runs it. Both are empty where there is none."""

    region: str = ""
    job: int = 0
    series: str = field(default="", compare=False)
    """The series at which the responding region is finalized. Release 1.1 leaves it empty."""


@frozen
class AskClaimant(Ask[Claimant]):
    """Asks a region who has claimed it."""


REQUESTS = (PlanRegion, SteerRegion, RollRegion, DismissRegion, AskClaimant)
