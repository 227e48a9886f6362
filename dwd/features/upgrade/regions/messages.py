"""Defines the requests that the job of a multi-region upgrade sends to each region, including its own.

The job first claims a region, which gives it exclusive control of that region's upgrade. It can then set the region's
weight, which is the percentage of its usual traffic that the region receives.
"""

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
    """Asks a region to plan the job "upgrade.roll" with these arguments.

    The request fails if the region's pre-flight checks fail.
    """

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
    """Ends the requesting job's claim, which restores the region's full weight. It never ends another job's claim."""

    warrant: Warrant


@frozen
class Claimant:
    """The job that has claimed a region, and the region that runs that job. Both are empty if there is no claim."""

    region: str = ""
    job: int = 0
    series: str = field(default="", compare=False)
    """The release series, such as "1.2", whose data formats the responding region uses. Release 1.1 omits it."""


@frozen
class AskClaimant(Ask[Claimant]):
    """Asks a region who has claimed it."""


REQUESTS = (PlanRegion, SteerRegion, RollRegion, DismissRegion, AskClaimant)
