"""A region holds an object whose deletion the others have forgotten."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from dwd.base.regions import FederationConfig
from dwd.base.replication import Rule
from dwd.base.units import DAY_MS
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.regions.replication import dead_letters, horizon_check, sender
from dwd.regions.replication.anti_entropy import AntiEntropy, Bookmark
from dwd.regions.replication.messages import Offer
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, clusters, federation, later
from tests.support.fakes.waiting import PATIENCE_SECONDS, until
from tests.support.regions.replication import configure, doors, refused

pytestmark = pytest.mark.slow


def miss_deletions(_from: str, _to: str, request: object) -> object:
    """Leaves the receiver as old disks would: it has acknowledged a deletion, and holds the object."""
    if not isinstance(request, Offer):
        return request
    astray = (replace(v, slot=replace(v.slot, key="other")) if v.register.deleted else v for v in request.versions)
    return replace(request, versions=tuple(astray))


async def test_new_region_takes_old_objects_but_none_that_was_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(horizon_check, "DOUBT_MS", -DAY_MS)
    monkeypatch.setattr(AntiEntropy, "work", AsyncMock(return_value=Progress.IDLE))
    async with clusters(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        founders = replace(world, sites=(eu, us))
        await founders.federate()
        await eu.objects.create_bucket(USER, BUCKET, deadline=soon())
        await founders.converge()
        for key in ("deleted", "kept"):
            await us.put(key, b"x")
        await founders.converge()
        world.wires.meddle = miss_deletions
        await eu.delete("deleted")
        await world.eventually(eu.collect_tombstones)

        world.wires.cut("eu", "ap")
        grown = FederationConfig(
            identity=eu.region.cluster, revision=2, regions=tuple(site.region for site in world.sites)
        )
        for site in reversed(world.sites):
            await site.parts.paxos.learn(encode_charter(grown), deadline=soon())
        await until(lambda: us.rows("SELECT 1 FROM debts WHERE reason LIKE '%geo.age_unconfirmed%'"))
        world.wires.heal()
        await until(lambda: us.rows("SELECT 1 FROM debts WHERE parked AND reason LIKE '%geo.maybe_deleted%'"))
        await world.eventually(lambda: ap.get("kept"))
        assert [await site.get("deleted") for site in world.sites] == [None, b"x", None]


async def test_wider_rules_bring_old_objects_but_none_that_was_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(AntiEntropy, "work", AsyncMock(return_value=Progress.IDLE))
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        rules = (Rule(region="us"), Rule(region="ap", prefix="a"))
        await eu.objects.set_destinations(USER, BUCKET, rules, deadline=soon())
        await world.converge()
        for key in ("deleted", "kept"):
            await us.put(key, b"x")
        await world.converge()
        world.wires.meddle = miss_deletions
        await eu.delete("deleted")
        await world.converge()
        for site in (eu, ap):
            await world.eventually(site.collect_tombstones)

        monkeypatch.setattr(horizon_check, "DOUBT_MS", -DAY_MS)
        await eu.objects.set_destinations(USER, BUCKET, (*rules, Rule(region="ap")), deadline=soon())
        held = "SELECT 1 FROM objects WHERE key = CAST('{}' AS BLOB)".format
        await until(lambda: us.rows("SELECT 1 FROM debts WHERE parked") or ap.rows(held("deleted")))
        await until(lambda: ap.rows(held("kept")))
        assert not ap.rows(held("deleted"))


async def test_nothing_is_read_through_that_another_holder_may_have_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(AntiEntropy, "work", AsyncMock(return_value=Progress.IDLE))
    async with federation(tmp_path, "eu", "us", "ap") as world, doors(world) as (_, _, door):
        eu, us, ap = world.sites
        await eu.objects.set_destinations(
            USER, BUCKET, (Rule(region="us"), Rule(region="ap", prefix="a")), deadline=soon()
        )
        await configure(eu, read_through=True)
        await world.converge()
        for key in ("deleted", "kept"):
            await us.put(key, b"x")
        await world.converge()
        world.wires.meddle = miss_deletions
        await eu.delete("deleted")
        await world.converge()
        await world.eventually(eu.collect_tombstones)

        refused(await door.call("GET", "/bkt/deleted"), 409, "region eu may have deleted")
        world.wires.cut("eu", "us")
        await later()
        await us.put("new", b"x")
        assert [await ap.get(key) for key in ("kept", "new")] == [b"x", b"x"]


async def test_a_deleted_bucket_comes_back_without_the_objects_that_were_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def settled() -> list[bytes | None]:
        await until(lambda: not us.rows("SELECT 1 FROM debts WHERE NOT parked"))
        return [await eu.get(key) for key in ("deleted", "unsent")]

    monkeypatch.setattr("dwd.regions.replication.anti_entropy.SLICE_SECONDS", PATIENCE_SECONDS)
    monkeypatch.setattr(sender, "BACKOFF_SECONDS_MAX", 0.1)
    monkeypatch.setattr(AntiEntropy, "work", AsyncMock(return_value=Progress.IDLE))
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.put("deleted", b"x")
        await world.converge()
        world.wires.meddle = miss_deletions
        await eu.delete("deleted")
        await world.converge()
        world.wires.cut("eu", "us")
        await us.put("unsent", b"y")
        await eu.meta.delete_bucket(BUCKET, deadline=soon())
        await world.eventually(eu.shares_all)
        world.wires.heal()
        await world.converge()

        await eu.parts.anti_entropy.compare(eu.region, us.region, Bookmark(), mend=True)
        assert await settled() == [None, b"y"]
        for force, expected in ((False, None), (True, b"x")):
            assert (
                await dead_letters.retry_dead_letters(us.meta, BUCKET, eu.region.number, force=force, deadline=soon())
                == 1
            )
            assert await settled() == [expected, b"y"]
