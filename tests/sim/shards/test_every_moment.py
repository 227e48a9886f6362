"""One harm at each moment of a split and of a merge, one after the other in one world."""

from functools import partial

import pytest

from dwd.meta.core.control.job_rows import JobState
from tests.sim.shards import scripts
from tests.sim.shards.chronicle import Job, Moment
from tests.sim.shards.world import ShardWorld

pytestmark = pytest.mark.campaign

HARMS = ("kill_runner", "pause_runner", "cancel", "blackout", "voter_dies_in_write", "voter_full", "voter_lost")


async def harmed(world: ShardWorld, harm: str, moment: Moment, *, splits: bool) -> None:
    """The shards are replaced if and only if the first one has closed. Else the same job works afterwards."""
    before, struck = world.shards(), scripts.at(world, moment, world.nemesis.ambushes[harm])
    started = world.operators.split(before[0], scripts.CUT) if splits else world.operators.merge(before[0])
    job = await scripts.over(world, started, None)
    await scripts.at_rest(world)
    for node in world.nodes:
        node.disk.die_after(1 << 60)  # or a crash that is still due would hit the start of the next job
    assert struck == [job]
    assert ended_well(job, harm), (moment, job)
    assert (world.shards() != before) == (Moment.CLOSED in job.moments), (moment, job)
    if world.shards() == before:
        await (scripts.split(world) if splits else scripts.merge(world))


def ended_well(job: Job, harm: str) -> bool:
    """Every node is a voter here, so a runner that stays away may have the job called off."""
    assert job.end is not None
    if job.end.state is JobState.FAILED:
        return job.end.error_code == "shard.voter_down" and harm in {"kill_runner", "pause_runner"}
    return job.end.state is JobState.DONE or harm == "cancel"


async def at_every_moment(harm: str, world: ShardWorld) -> None:
    for moment in Moment:
        await (scripts.split(world) if moment is Moment.BOTH_CLOSED else harmed(world, harm, moment, splits=True))
        await (scripts.merge(world) if moment is Moment.TRIMMED else harmed(world, harm, moment, splits=False))


@pytest.mark.parametrize("harm", HARMS)
def test_shards_are_replaced_whole_or_not_at_all_when_harm_comes_at_any_moment(harm: str) -> None:
    scripts.play(partial(at_every_moment, harm))
