"""Stores how fast the restores and restore drills of each repository were, for the projections of later plans."""

from dataclasses import replace

from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.core.projection import Measurement, Step
from dwd.meta.core.fencing import Fence
from dwd.meta.records import Records

SECONDS_MIN = 1.0
"""A shorter step consists mostly of fixed costs."""
SECONDS_RELIABLE = 60.0
"""A measurement of this length replaces any other. A shorter one does not replace a longer one."""


async def read_speeds(dr: DrContext, repo: str) -> dict[Step, Measurement]:
    """Returns the measurements of the repository at its present location. Raises NotFound."""
    location = (await require_repo(dr, repo)).value.location
    records = {step: await _speeds(dr).find(f"{repo}/{step.name}") for step in Step}
    return {step: record.value for step, record in records.items() if record and record.value.location == location}


async def save_speed(dr: DrContext, repo: str, step: Step, measurement: Measurement, fence: Fence) -> None:
    """Stores a measurement, unless it says too little. Raises NotFound."""
    if measurement.seconds < SECONDS_MIN or not measurement.work.objects:
        return
    known = (await read_speeds(dr, repo)).get(step)
    if known is None or measurement.seconds >= min(known.seconds, SECONDS_RELIABLE):
        location = (await require_repo(dr, repo)).value.location
        await _speeds(dr).put(f"{repo}/{step.name}", replace(measurement, location=location), fence=fence)


def _speeds(dr: DrContext) -> Records[Measurement]:
    return dr.records("restore.speed", Measurement)
