"""No job overwrites a conditional write that another region has acknowledged, but not yet replicated."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.versions import Versioning
from dwd.base.writers import CLUSTER
from dwd.meta.jobs.core.retries import is_outage
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.bodies import GivenBody
from dwd.objects.conditional import reserve_keys_and_commit
from dwd.objects.restore_plan import Outcome, Scope, Step, preview
from dwd.objects.restore_steps import apply_step
from dwd.objects.transfer.copier import Copier
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.values import Precondition
from dwd.regions.conditional import decider, writer
from dwd.regions.conditional.messages import AskHolder, AskToReserve
from tests.support.fakes.dr_node import add_dr_parts
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.fakes.waiting import until

ABSENT = Precondition(if_none_match=("*",))


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as made:
        yield made


async def plan_restore(site: Site) -> Step:
    row = site.meta.view.bucket(BUCKET)
    assert row is not None
    (step,), _ = await preview(site.meta, CLOCK, Scope(bucket=BUCKET, created=row.created, prefix="k", exact=True))
    return step


async def restore(site: Site, step: Step) -> Outcome:
    row = site.meta.view.bucket(BUCKET)
    assert row is not None
    return await apply_step(site.node.context, row, CLUSTER, step)


async def read_everywhere(world: World) -> set[bytes | None]:
    await world.converge()
    return {await site.get("k") for site in world.sites}


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_restore_from_the_trash_leaves_the_key_to_the_client(world: World, versioning: Versioning) -> None:
    eu, us = world.sites
    if versioning is not Versioning.OFF:
        await eu.objects.set_versioning(USER, BUCKET, versioning, deadline=soon())
    await eu.put("k", b"old")
    await eu.delete("k")
    await world.converge()
    step = await plan_restore(eu)  # a plan that has seen the client's object would not be applied
    await us.put("k", b"client", precondition=ABSENT)
    assert await restore(eu, step) is Outcome.KEY_EXISTS
    assert await read_everywhere(world) == {b"client"}


async def test_restore_waits_for_the_deciding_region_and_then_beats_a_later_client(world: World) -> None:
    eu, us = world.sites
    await us.put("k", b"old")
    await us.delete("k")
    await world.converge()
    step = await plan_restore(us)
    world.wires.cut("eu", "us")
    with pytest.raises(Unavailable) as caught:
        await restore(us, step)
    assert is_outage(caught.value)
    world.wires.heal()
    assert await restore(us, step) is Outcome.RESTORED
    with pytest.raises(Conflict):
        await eu.put("k", b"client", precondition=ABSENT)
    assert await read_everywhere(world) == {b"old"}


async def test_stalled_restore_cannot_commit_after_a_client_has_taken_its_reservation(world: World) -> None:
    eu, us = world.sites
    await eu.put("k", b"old")
    await eu.delete("k")
    await world.converge()
    step, stalled, free, keyed = await plan_restore(eu), asyncio.Event(), asyncio.Event(), eu.meta.keyed

    async def stall(command, **more):
        if getattr(command, "trashed", None):
            stalled.set()
            await free.wait()
        return await keyed(command, **more)

    with patch.object(eu.meta, "keyed", stall), patch.object(decider, "GRACE_SECONDS", 0):
        async with asyncio.TaskGroup() as tasks:
            late = tasks.create_task(restore(eu, step))
            await stalled.wait()
            await us.put("k", b"client", precondition=ABSENT)
            free.set()
    assert (late.result(), await read_everywhere(world)) == (Outcome.KEY_EXISTS, {b"client"})


async def test_import_or_mirror_neither_replaces_nor_deletes_the_clients_object(world: World) -> None:
    eu, us = world.sites
    bucket = OwnBucket(eu.objects, CLOCK, BUCKET)
    await eu.objects.create_bucket(USER, "source", deadline=soon())
    source = OwnBucket(eu.objects, CLOCK, "source")
    await source.put("k", GivenBody(b"imported"))
    stale = await eu.put("stale", b"old")
    await world.converge()
    listed = await bucket.find("stale")
    await us.put("k", b"client", precondition=ABSENT)
    await us.put("stale", b"client", precondition=Precondition(if_match=(stale.etag,)))
    with pytest.raises(Conflict, match=r"remote\.changed|condition|exists"):
        await Copier(source, bucket, passing=lambda _: asyncio.sleep(0), uploads={}).copy(await source.find("k"), None)
    assert [kept.key for kept in await bucket.delete([listed])] == ["stale"]
    assert (await read_everywhere(world), await us.get("stale")) == ({b"client"}, b"client")


@pytest.mark.slow
@pytest.mark.parametrize("away", ["eu", "ap"])
async def test_job_copies_nothing_again_while_the_decider_or_the_last_writer_is_away(tmp_path: Path, away: str) -> None:
    async with federation(tmp_path, "eu", "us", "ap") as world:
        _, us, ap = world.sites
        await us.objects.create_bucket(USER, "source", deadline=soon())
        source, target = OwnBucket(us.objects, CLOCK, "source"), OwnBucket(us.objects, CLOCK, BUCKET)
        await source.put("k", GivenBody(b"imported"))
        row, copied, refused = ap.meta.view.bucket(BUCKET), AsyncMock(), []
        await reserve_keys_and_commit(ap.node.context, row, ["k"], AsyncMock(), deadline=soon())

        def refuse(asker, asked, request):
            if (asker, asked) == ("us", away) and isinstance(request, AskToReserve | AskHolder):
                refused.append(request)
                raise Unavailable("federation.unreachable", f"region {away} does not answer")
            return request

        async def run(_job) -> None:
            await Copier(source, target, passing=copied, uploads={}).copy(await source.find("k"), None)

        plan = AsyncMock(return_value=JobPlan(steps=("copy",), lines=()))
        kind = SimpleNamespace(name="test.copy", plan=plan, run=run, verify=AsyncMock(), cancelled=AsyncMock())
        world.wires.meddle = refuse
        with patch.object(JobRunner, "_compute_backoff", return_value=0.01):
            async with add_dr_parts(us.node, tmp_path / "us", lambda _: (kind,), us.region.cluster) as node:
                job = await node.start("test.copy")
                await until(lambda: len(refused) >= 5)
                assert copied.await_count == 1
                world.wires.meddle = lambda _asker, _asked, request: request
                assert not (await node.ended(job)).error
        assert (copied.await_count, await us.get("k")) == (2, b"imported")


async def count_round_trips(world: World, work: Coroutine[None, None, object]) -> int:
    """Holds back the requests for reservations until KEYS_AT_ONCE are waiting, and returns how often that happened."""
    links, rounds, waiting = world.wires.ends["us"], 0, []
    ask = links.ask

    async def ask_in_rounds(region, request, *, deadline):
        if isinstance(request, AskToReserve):
            waiting.append(released := asyncio.Event())
            await released.wait()
        return await ask(region, request, deadline=deadline)

    with patch.object(links, "ask", ask_in_rounds):
        async with asyncio.TaskGroup() as tasks:
            running = tasks.create_task(work)
            while not running.done():
                await until(lambda: running.done() or len(waiting) >= writer.KEYS_AT_ONCE)
                rounds += bool(waiting)
                while waiting:
                    waiting.pop().set()
    return rounds


@pytest.mark.slow
async def test_reservations_of_a_batch_and_a_mirrors_deletions_share_their_round_trips(world: World) -> None:
    us, keys = world.sites[1], [f"k{number}" for number in range(2 * writer.KEYS_AT_ONCE)]
    bucket, row = OwnBucket(us.objects, CLOCK, BUCKET), us.meta.view.bucket(BUCKET)
    batch = reserve_keys_and_commit(us.node.context, row, keys, AsyncMock(), deadline=soon())
    assert await count_round_trips(world, batch) == 2
    await asyncio.gather(*(us.put(key, b"1") for key in keys))
    listed = [entry async for page in bucket.pages() for entry in page]
    assert await count_round_trips(world, bucket.delete(listed)) == 2
