"""What the scripted worlds share. All checkers watch them, and they have to come to rest like any other."""

from collections.abc import Awaitable, Callable
from typing import Any

from dwd.base.ids import JobId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.shard.resharding.commands import GetShardStanding
from tests.sim.shards.chronicle import Job, Moment
from tests.sim.shards.plan import Script, scripted_plan
from tests.sim.shards.world import PATIENCE_SECONDS, ShardWorld
from tests.sim.world import run

CUT = "k02"


def play(script: Script, **plan: Any) -> None:
    """Raises AssertionError with what the script or a checker has found."""
    violations = run(scripted_plan(script, **plan), ShardWorld).violations
    assert not violations, "\n".join(f"{one.checker} at {one.seconds:.2f} s: {one.message}" for one in violations[:3])


def at(world: ShardWorld, moment: Moment, strike: Callable[[Job], object]) -> list[Job]:
    """Strikes the next job that comes to that moment. Returns a list that has the job from then on."""
    struck: list[Job] = []

    def listen(now: Moment, job: Job) -> None:
        if now is moment and not struck:
            struck.append(job)
            strike(job)

    world.chronicle.listeners.append(listen)
    return struck


async def over(world: ShardWorld, started: Awaitable[JobId] | JobId, state: JobState | None = JobState.DONE) -> Job:
    """Waits for the end of a job, which has to be `state` unless that is None."""
    job = world.chronicle.jobs[started if isinstance(started, int) else await started]
    await world.wait_for(f"the end of {job}", lambda: job.end)
    assert job.end is not None
    assert state in {None, job.end.state}, job.end
    return job


async def at_rest(world: ShardWorld) -> None:
    """Waits until the next job would be accepted."""

    async def trims(client: MetaClient) -> bool:
        deadline = world.loop.time() + PATIENCE_SECONDS
        return any([(await client.read_group(one, GetShardStanding(), deadline=deadline)).trimming for one in shards])

    while True:
        await world.wait_for("rest", lambda: not world.unsettled())
        shards = world.shards()
        if not await world.nodes[0].run(trims):
            return


async def split(world: ShardWorld, key: str = CUT) -> None:
    """Splits the last shard, undisturbed."""
    await over(world, world.operators.split(world.shards()[-1], key))
    await at_rest(world)


async def merge(world: ShardWorld) -> None:
    """Merges the first two shards, undisturbed."""
    await over(world, world.operators.merge(world.shards()[0]))
    await at_rest(world)
