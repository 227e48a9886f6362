"""What a witness, a region that holds a bucket no more, or one that is behind must not read or destroy."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.crdt.merkle import leaf_of
from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import Stamp
from dwd.base.replication import Rule as Destination
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.replication.rows import Slot
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rule, Rules, When, encode_rules
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.replication import set_destinations
from dwd.regions.replication.read_through_server import LendBlock, LendVersion
from dwd.regions.replication.tree import SendAgain, TellLeaves, TellSightings
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.objects.lifecycle import LaterClock

pytestmark = pytest.mark.slow

SLOT = Slot(key="k", name=NULL_VERSION)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as made:
        await made.sites[0].put("k", b"old")
        await made.converge()
        yield made


async def expire_all(site: Site) -> None:
    rules, clock = encode_rules(Rules(rules=(Rule(id="all", expires=When(days=1)),))), LaterClock()
    await site.meta.set_bucket_document(BUCKET, LIFECYCLE, rules, fenced=True, deadline=soon())
    clock.days = 3
    worker = LifecycleWorker(meta=site.meta, clock=clock)
    while await worker.work() is Progress.BUSY:
        continue


async def leave_us_out(world: World) -> None:
    await set_destinations(world.sites[0].parts.objects, USER, BUCKET, (Destination(region="eu"),), deadline=soon())
    await world.converge()


async def test_only_holders_are_told_the_keys_of_a_bucket(world: World) -> None:
    eu, *outsiders = world.sites
    await leave_us_out(world)
    which: dict[str, Any] = {"bucket": BUCKET, "identity": eu.meta.view.shared_bucket_id(BUCKET)}
    version = LendVersion(**which, slot=SLOT, dot=Stamp(1))
    asks: list[Any] = [
        version,
        LendBlock(version=version, offset=0),
        TellSightings(**which, leaves=(leaf_of(b"k"),), after=None),
        TellLeaves(**which, branches=()),
        SendAgain(**which, slots=(SLOT,)),
    ]
    for site in outsiders:
        for ask in asks:
            with pytest.raises(Unavailable, match="do not yet agree"):
                await site.parts.links.ask(eu.region, ask, deadline=soon())


async def test_deleting_the_replication_elsewhere_does_not_move_the_bucket_there(world: World) -> None:
    await leave_us_out(world)
    with pytest.raises(Conflict, match="it is stored in eu"):
        await set_destinations(world.sites[1].parts.objects, USER, BUCKET, (), deadline=soon())


async def test_copies_that_were_left_behind_do_not_expire_what_replaced_them(world: World) -> None:
    eu, us, _ = world.sites
    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await leave_us_out(world)
    await eu.put("k", b"fresh")
    await expire_all(us)
    await world.converge()
    assert await eu.get("k") == b"fresh"


async def test_expiry_spares_a_write_that_it_had_not_seen(world: World) -> None:
    eu, us, _ = world.sites
    await eu.put("untouched", b"old")
    await world.converge()
    world.wires.cut("eu", "us")
    await eu.put("k", b"fresh")
    await expire_all(us)
    assert await us.get("k") is None
    world.wires.heal()
    await world.converge()
    for site in (eu, us):
        assert (await site.get("k"), await site.get("untouched")) == (b"fresh", None)
