"""Buckets whose regions change, also before the last change has ended."""

from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import SafetyRefused, Unavailable
from dwd.base.replication import Rule
from dwd.base.units import DAY_MS
from dwd.objects import replication
from dwd.regions.replication.anti_entropy import Bookmark
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, clusters, federation, later
from tests.support.fakes.waiting import until
from tests.support.regions.replication import configure, held_back, move


@pytest.mark.slow
async def test_objects_follow_two_moves_of_which_their_regions_hear_at_once(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us", "ap", "sa") as world:
        eu, _, ap, sa = world.sites
        await move(world, "eu", "us")
        await eu.put("k", b"1")
        await world.converge()
        world.wires.cut("ap", "eu", "us", "sa")
        await configure(ap, regions=["ap"])
        await configure(ap, regions=["ap", "sa"])
        world.wires.heal()
        await until(lambda: all(site.rows("SELECT 1 FROM objects") for site in (ap, sa)))


@pytest.mark.parametrize("level", ["local", "quorum"])
async def test_a_region_that_has_just_joined_takes_a_bucket_over(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, level: str
) -> None:
    feed = held_back(monkeypatch, "send_feed")
    async with clusters(tmp_path, "eu", "us") as made:
        eu, us = made.sites
        await eu.objects.create_bucket(USER, BUCKET, deadline=soon())
        for key in ("kept", "gone"):
            await eu.put(key, b"1")
        world = replace(made, sites=(eu, replace(us, region=replace(us.region, joined_unix_ms=2 * CLOCK.unix_ms()))))
        await world.federate()
        await configure(eu, consistency=level)
        await move(world, "us")
        assert await us.get("kept") == b"1"
        await us.delete("gone")
        feed.set()
        await world.converge()
        assert await us.get("gone") is None


async def test_a_region_that_comes_back_serves_nothing_stale(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    feed, _ = held_back(monkeypatch, "send_feed"), held_back(monkeypatch, "send_queued")
    feed.set()
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        for key in ("gone", "edited"):
            await eu.put(key, b"1")
        await world.converge()
        feed.clear()
        await move(world, "eu")
        await eu.delete("gone")
        await eu.objects.describe(USER, BUCKET, "edited", lambda was: replace(was, tags={"a": "b"}), deadline=soon())
        await move(world, "eu", "us")
        world.wires.cut("eu", "us")
        await later()
        await us.put("own", b"1")
        assert await us.get("own") == b"1"
        with pytest.raises(Unavailable, match="cannot reach eu"):
            await us.get("gone")
        world.wires.heal()
        assert await us.get("gone") is None
        assert (await us.objects.head(USER, BUCKET, "edited", deadline=soon())).headers.tags == {"a": "b"}


async def test_copies_that_may_have_outlived_their_tombstones_return_only_on_demand(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replication, "RECENT_MS", -DAY_MS)
    monkeypatch.setattr("dwd.objects.removed_regions.RETURN_MS", -DAY_MS)
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await move(world, "eu")
        await move(world, "eu", "us")
        await us.put("k", b"1")
        await move(world, "eu")
        await world.converge()
        await eu.delete("k")
        await world.eventually(eu.collect_tombstones)
        for site in world.sites:
            with pytest.raises(SafetyRefused, match="us has stale copies"):
                await configure(site, everywhere=True)
        world.wires.cut("eu", "us")
        with pytest.raises(SafetyRefused, match="us is unreachable"):
            await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
        assert (await configure(eu, everywhere=True, with_stale_copies=True)).everywhere
        world.wires.heal()
        await until(lambda: not us.meta.view.replication(BUCKET).regions)
        for site in world.sites:
            await world.eventually(site.shares_all)
        await us.parts.anti_entropy.compare(us.region, eu.region, Bookmark(), mend=True)
        await until(lambda: us.rows("SELECT 1 FROM debts WHERE reason LIKE '%geo.maybe_deleted%'"))
        assert await eu.get("k") is None
