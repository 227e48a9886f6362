"""Lists the job kinds that operate on regions."""

from dwd.meta.jobs.kinds import JobKind
from dwd.regions.failover.context import FailoverContext
from dwd.regions.failover.planned import NAMES, PlannedKind
from dwd.regions.failover.removal import RegionRemoveKind
from dwd.regions.failover.seed_job import SeedKind
from dwd.regions.failover.unplanned import FenceKind


def failover_kinds(parts: FailoverContext) -> tuple[JobKind, ...]:
    """Creates the job kinds that fail over, fail back, drain, fence (close by force), remove or seed a region."""
    return (
        *(PlannedKind(parts, manner) for manner in NAMES),
        FenceKind(parts),
        RegionRemoveKind(parts),
        SeedKind(parts),
    )
