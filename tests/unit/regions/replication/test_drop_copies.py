"""A region that is taken out of a bucket drops its copies."""

from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.versions import Versioning
from dwd.objects.read_through import open_seeding
from dwd.regions.replication.copies import AskAboutCopies
from dwd.regions.replication.messages import Offer
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.fakes.solo_job import SoloJob
from tests.support.regions.copies import drop
from tests.support.regions.replication import configure, move

ROWS = " UNION ALL ".join(
    f"SELECT 1 FROM {one}" for one in ("objects", "versions", "trash", "displaced", "entries", "leaves")
)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "ap") as made:
        yield made


@pytest.mark.slow
async def test_copies_go_without_a_trace_and_come_again_with_the_region(world: World) -> None:
    eu, us, ap = world.sites
    for key in ("plain", "deleted before", "deleted after"):
        await eu.put(key, b"1")
    await eu.delete("deleted before")
    await world.converge()
    await world.eventually(ap.collect_tombstones)
    await eu.delete("deleted after")
    await eu.put("forgotten", b"1")
    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await world.converge()
    for body in (b"1", b"2" * 200_000):
        await ap.put("versions", body)
    with pytest.raises(Conflict, match="configured to store bucket"):
        await drop(ap)
    await move(world, "eu", "us")
    await world.converge()
    await eu.objects.delete_version(USER, BUCKET, "forgotten", "null", deadline=soon())
    await world.converge()
    for site in (eu, us):
        await world.eventually(site.collect_tombstones)

    await drop(ap)
    assert (ap.rows(ROWS), ap.rows("SELECT objects, bytes FROM buckets")) == ([], [(0, 0)])
    await move(world, "eu", "us", "ap")
    await world.converge()
    held = "SELECT CAST(key AS TEXT), size FROM entries WHERE NOT deleted ORDER BY 1, 2"
    assert [site.rows(held) for site in world.sites] == [[("plain", 1), ("versions", 1), ("versions", 200_000)]] * 3


@pytest.mark.slow
async def test_nothing_is_dropped_while_a_holder_lacks_what_it_acknowledged(world: World) -> None:
    def lose(_from: str, to: str, request: object) -> object:
        if to != "us" or not isinstance(request, Offer):
            return request
        astray = (
            replace(v, register=replace(v.register, deleted=True), slot=replace(v.slot, key="x"))
            for v in request.versions
        )
        return replace(request, versions=tuple(astray))

    eu, _, ap = world.sites
    await eu.put("everywhere", b"1")
    await world.converge()
    world.wires.meddle = lose
    await eu.put("k", b"1")
    await world.converge()
    await move(world, "eu", "us")
    with pytest.raises(Unavailable, match="region us lacks 'k'"):
        await drop(ap)
    assert len(ap.rows("SELECT 1 FROM objects")) == 2


@pytest.mark.slow
async def test_a_write_that_lost_after_the_region_had_left_becomes_a_conflict_first(world: World) -> None:
    eu, us, ap = world.sites
    world.wires.cut("ap", "eu", "us")
    await ap.put("k", b"loser")
    await configure(eu, regions=["eu", "us"])
    await world.eventually(eu.shares_all)
    await eu.put("k", b"winner")
    await world.eventually(lambda: us.get("k"))
    world.wires.heal()
    await world.converge()
    assert not eu.rows("SELECT 1 FROM displaced")
    with pytest.raises(Unavailable, match="conflicts with a write"):
        await drop(ap)
    assert not ap.rows("SELECT 1 FROM objects"), "the winner stays out of the region"
    await world.converge()
    await drop(ap)
    assert await eu.get("k") == b"winner"
    assert (ap.rows(ROWS), eu.rows("SELECT size FROM displaced")) == ([], [(len(b"loser"),)])


@pytest.mark.slow
async def test_a_bucket_moves_back_to_the_region_that_wrote_it(world: World) -> None:
    eu, us, _ = world.sites
    await eu.put("k", b"1")
    for names, left in ((["us"], eu), (["eu"], us)):
        await world.converge()
        await move(world, *names)
        await world.eventually(lambda left=left: dropped(left))
    assert await eu.get("k") == b"1"


@pytest.mark.slow
async def test_a_step_goes_on_where_it_was_interrupted(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_once(_from: str, _to: str, request: object) -> object:
        if isinstance(request, AskAboutCopies):
            asked.extend(request.slots)
            if len(asked) == 3:
                raise Unavailable("federation.unreachable", "away")
        return request

    (eu, _, ap), asked = world.sites, []
    for key in "abc":
        await eu.put(key, b"1")
    await world.converge()
    await move(world, "eu")
    await world.converge()
    kind, arguments = ap.parts.leaving, {"bucket": BUCKET}
    job = SoloJob(await kind.plan(arguments, force=False), arguments)
    monkeypatch.setattr("dwd.meta.core.shard.replication.anti_entropy.PAGE_ROWS", 1)
    world.wires.meddle = fail_once
    with pytest.raises(Unavailable, match="away"):
        await kind.run(job)
    await kind.run(job)
    assert (job.done, asked[3:]) == (3, [asked[2]])


async def dropped(site: Site) -> bool:
    with suppress(Unavailable):
        await drop(site)
    return not site.rows(ROWS)


@pytest.mark.slow
async def test_a_copy_of_which_no_holder_knows_goes_only_by_force(world: World) -> None:
    eu, us, ap = world.sites
    await move(world, "eu", "ap")
    await eu.put("k", b"1")
    await world.converge()
    await move(world, "eu")
    await eu.delete("k")
    await world.eventually(eu.collect_tombstones)
    await move(world, "us")
    await world.converge()
    await world.eventually(lambda: is_whole(us))
    with pytest.raises(Conflict, match="a record of its deletion"):
        await drop(ap)
    await us.put("later", b"1")
    await us.delete("later")
    await world.eventually(us.collect_tombstones)  # from now on, us might have collected a tombstone of k too
    with pytest.raises(Conflict, match="a record of its deletion"):
        await drop(ap)
    await drop(ap, force=True)
    assert not ap.rows(ROWS)


async def is_whole(site: Site) -> bool:
    view = site.meta.view
    return not open_seeding(view, site.region, view.replication(BUCKET), BUCKET)
