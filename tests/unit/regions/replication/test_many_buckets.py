"""A change of one bucket or user makes the regions read that one only, and no change is missed."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.units import DAY_MS
from dwd.meta import share_follower
from dwd.meta.core.control import read as control_read
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.replication import read as shard_read
from dwd.meta.store import share_journal
from dwd.objects.bodies import GivenBody
from dwd.objects.values import ObjectHeaders
from dwd.regions.replication import anti_entropy, sender, shard_config
from dwd.regions.replication.anti_entropy import Bookmark
from dwd.regions.replication.lag import read_backlogs, read_high_watermark
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.fakes.waiting import until
from tests.support.features.restore_among_splits import reshard

pytestmark = pytest.mark.slow

QUIET = ("archive", "logs", "photos", "photos-2", "videos", "web", "zebras")
PAGE = 2


@pytest.fixture
async def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    """Two regions whose buckets fill several pages."""
    monkeypatch.setattr(shard_read, "QUERY_PAGE_MAX", PAGE)
    monkeypatch.setattr(control_read, "PAGE_MAX", PAGE + 1)
    monkeypatch.setattr(share_follower, "CHANGED_PER_STEP", PAGE)
    monkeypatch.setattr(sender, "STEPS_MAX", PAGE)
    monkeypatch.setattr(anti_entropy, "SETTLE_SECONDS", 3_600.0)
    async with federation(tmp_path, "eu", "us") as world:
        for name in QUIET:
            await world.sites[0].objects.create_bucket(USER, name, deadline=soon())
        await world.converge()
        yield world


async def put(site: Site, bucket: str, key: str = "k") -> None:
    await site.objects.put(USER, bucket, key, GivenBody(b"x"), headers=ObjectHeaders(), deadline=soon())


async def list_lagging(site: Site) -> list[tuple[str, int]]:
    return [(each.bucket, each.operations) for each in await read_backlogs(site.meta, deadline=soon())]


async def settle(world: World) -> None:
    """Waits until nothing is left to send. Unlike `World.converge`, it does not read every bucket itself."""
    for site in world.sites:
        await world.eventually(lambda site=site: is_at_rest(site), "an idle sender")


async def is_at_rest(site: Site) -> bool:
    is_sent = not await list_lagging(site) and await read_high_watermark(site.meta, deadline=soon())
    return bool(is_sent and site.parts.sender._idle_at == {g: site.meta.position(g) for g in site.meta.shards()})


def record_reads(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Returns the set of the buckets whose row or replication state any region reads from now on."""
    names: set[str] = set()

    def record(module: Any, function: str) -> None:
        original = getattr(module, function)

        def load(*arguments: Any) -> Any:
            names.add(arguments[-1][0])
            return original(*arguments)

        monkeypatch.setattr(module, function, load)

    record(shard_read, "_load_bucket_state")
    record(control_read, "_decode_bucket")
    return names


async def test_one_write_bucket_or_user_reads_no_other_bucket(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = world.sites
    await settle(world)
    for site in world.sites:
        await site.run_worker(site.parts.lag.name)
        await site.run_worker("geo.seeded")
    names = record_reads(monkeypatch)
    await eu.put("k", b"x")
    await world.eventually(lambda: us.get("k"))
    await settle(world)
    assert names == {BUCKET}

    await eu.objects.create_bucket(USER, "new", deadline=soon())
    await put(eu, "new")
    await until(lambda: us.rows("SELECT 1 FROM objects WHERE bucket = 'new'"))
    await eu.meta.control(CreateUser(name="ann"), deadline=soon())
    await until(lambda: us.meta.view.user("ann"))
    await settle(world)
    gate = eu.parts.failover.gate
    assert (await gate.fetch_status(await eu.parts.failover.read_config(), eu.region, us.region)).mark
    for site in world.sites:
        await site.run_worker("geo.seeded")
    assert names == {BUCKET, "new"}


async def test_write_counts_no_other_backlog_again_while_a_region_is_away(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, counted = world.sites[0], set[str]()
    await eu.workers.remove("geo.send")
    for name in QUIET:
        await put(eu, name)
    assert await list_lagging(eu) == [(name, 1) for name in QUIET]
    count = eu.meta.backlogs.count
    monkeypatch.setattr(
        eu.meta.backlogs, "count", lambda *given, **more: counted.add(given[1].bucket) or count(*given, **more)
    )
    await put(eu, "logs", "other")
    assert await list_lagging(eu) == [(name, 1 + (name == "logs")) for name in QUIET]
    assert counted == {"logs"}


@pytest.mark.parametrize("journal", ["complete", "overflows"])
async def test_all_writes_count_as_lag_and_arrive_when_the_region_returns(
    world: World, monkeypatch: pytest.MonkeyPatch, journal: str
) -> None:
    eu, us = world.sites
    if journal == "overflows":
        monkeypatch.setattr(share_journal, "BUCKETS_MAX", 0)
    world.wires.cut("eu", "us")
    for name in QUIET:
        await put(eu, name)
    assert await list_lagging(eu) == [(name, 1) for name in QUIET]
    world.wires.heal()
    await settle(world)
    assert us.rows("SELECT bucket FROM objects ORDER BY bucket") == [(name,) for name in QUIET]


async def test_lag_is_complete_after_calls_that_were_canceled(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu = world.sites[0]
    for name in ("geo.send", "geo.lag", "geo.rollback"):
        await eu.workers.remove(name)
    await eu.objects.create_bucket(USER, "unshared", deadline=soon())
    assert await list_lagging(eu) == []
    for name in (*QUIET, "unshared"):
        await put(eu, name)
    read_group = eu.meta.read_group
    for allowed in range(1, 8):
        queries = iter(range(allowed))

        async def read_some(*given: Any, queries: Any = queries, **more: Any) -> Any:
            answer = await read_group(*given, **more)
            if next(queries, None) is None:
                raise asyncio.CancelledError
            return answer

        with monkeypatch.context() as patch, suppress(asyncio.CancelledError):
            patch.setattr(eu.meta, "read_group", read_some)
            await list_lagging(eu)
    assert await list_lagging(eu) == [(name, 1) for name in sorted((*QUIET, "unshared"))]
    assert await read_high_watermark(eu.meta, deadline=soon()) == 0


async def test_writes_count_as_lag_and_arrive_after_a_split_and_a_merge(world: World) -> None:
    eu, us = world.sites
    for count, is_split in enumerate((True, False), start=1):
        world.wires.cut("eu", "us")
        for name in QUIET:
            await put(eu, name, f"a{count}")
        await reshard(SimpleNamespace(node=eu, meta=eu.meta), *((SHARD,) if is_split else eu.meta.shards()))
        for name in QUIET:
            await put(eu, name, f"z{count}")
        lagging = await list_lagging(eu)  # a merge takes the slower of two cursors, so some writes are sent again
        assert [(name, min(operations, 2)) for name, operations in lagging] == [(name, 2) for name in QUIET]
        world.wires.heal()
        await settle(world)
        assert us.rows("SELECT count(*) FROM objects") == [(2 * count * len(QUIET),)]


async def test_old_tombstone_is_collected_when_its_bucket_is_quiet(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu = world.sites[0]
    await eu.put("k", b"x")
    await eu.delete("k")
    await settle(world)
    assert eu.rows("SELECT 1 FROM entries WHERE deleted")
    names = record_reads(monkeypatch)
    monkeypatch.setattr(shard_config, "TOMBSTONE_MS_MIN", -DAY_MS)
    eu.parts.sender._collect_at = 0.0
    await until(lambda: not eu.rows("SELECT 1 FROM entries WHERE deleted"))
    assert names == {BUCKET}


async def test_step_of_the_comparison_reads_only_its_own_buckets(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = world.sites
    await settle(world)
    monkeypatch.setattr(anti_entropy, "SLICE_LINES_MAX", 2)
    names = record_reads(monkeypatch)
    diffs, resume_at = await eu.parts.anti_entropy.compare(eu.region, us.region, Bookmark("photos"), mend=False)
    assert ([diff.bucket for diff in diffs], resume_at) == (["photos", "photos-2"], Bookmark("videos"))
    assert names <= {"photos", "photos-2"}


async def test_bucket_deleted_during_a_gap_in_the_journals_no_longer_counts_as_lag(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu = world.sites[0]
    for name in ("geo.send", "geo.lag", "geo.rollback"):
        await eu.workers.remove(name)
    await eu.objects.create_bucket(USER, "brief", deadline=soon())
    await put(eu, "brief")
    assert await list_lagging(eu) == [("brief", 1)]
    assert await read_high_watermark(eu.meta, deadline=soon()) == 0

    monkeypatch.setattr(share_journal, "BUCKETS_MAX", 0)
    await eu.objects.delete(USER, "brief", "k", deadline=soon())
    await eu.objects.delete_bucket(USER, "brief", deadline=soon())
    await until(lambda: eu.meta.view.bucket("brief") is None)
    eu.meta.view._on_commit(frozenset(Part))  # as after a snapshot

    assert await list_lagging(eu) == []
    assert await read_high_watermark(eu.meta, deadline=soon())
