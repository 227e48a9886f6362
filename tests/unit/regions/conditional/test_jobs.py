"""No job overwrites a conditional write that another region has acknowledged, but not yet replicated."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import patch

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.versions import Versioning
from dwd.base.writers import CLUSTER
from dwd.meta.jobs.core.retries import is_outage
from dwd.objects.bodies import GivenBody
from dwd.objects.restore_plan import Outcome, Scope, Step, preview
from dwd.objects.restore_steps import apply_step
from dwd.objects.transfer.copier import Copier
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.values import Precondition
from dwd.regions.conditional import decider
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation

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
    await us.put("k", b"client", precondition=ABSENT)
    assert await restore(eu, await plan_restore(eu)) is Outcome.KEY_EXISTS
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
