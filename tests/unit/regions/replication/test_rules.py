"""Regions that get a part of a bucket, by the rules of its replication configuration."""

from pathlib import Path

import pytest

from dwd.base.replication import REPLICATION
from dwd.base.units import DAY_MS
from dwd.base.versions import Versioning
from dwd.regions.replication import shard_config
from dwd.regions.replication.anti_entropy import Bookmark
from dwd.regions.replication.lag import read_backlogs
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, federation
from tests.support.fakes.waiting import until
from tests.support.regions.replication import QUORUM, STATUS, configure, doors, refused, rule

TAG = "<Tag><Key>far</Key><Value>yes</Value></Tag>"
FILTER = f"<Filter><And><Prefix>a/</Prefix>{TAG}</And></Filter>"
TAGGED = {"x-amz-tagging": "far=yes&other=1"}


@pytest.mark.slow
async def test_a_region_gets_what_rules_choose_and_no_copy_goes_stale(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with federation(tmp_path, "eu", "us") as world, doors(world) as (eu, us):
        whole, part = world.sites
        refused(await eu.call("PUT", "/bkt?replication", rule("us::bkt", f"<Filter>{TAG}{TAG}</Filter>")), 400)
        assert (await eu.call("PUT", "/bkt?replication", rule("us::bkt", FILTER))).status == 200
        assert FILTER.encode() in (await eu.call("GET", "/bkt?replication")).body
        await world.converge()
        keys = {"a/1": TAGGED, "a/2": TAGGED, "a/3": {}, "b/1": TAGGED}
        for key, headers in keys.items():
            await eu.call("PUT", f"/bkt/{key}", b"1", headers)
        await part.put("own", b"1")
        await world.converge()
        assert [await part.get(key) for key in keys] == [b"1", b"1", None, None]
        assert [(await eu.call("HEAD", f"/bkt/{key}")).headers.get(STATUS) for key in ("a/1", "b/1", "own")] == [
            "COMPLETED",
            None,
            "REPLICA",
        ]
        refused(await us.call("GET", "/bkt/a/1", b"", QUORUM), 409, "only part")
        refused(await us.call("DELETE", "/bkt?replication"), 409, "only part")
        standing = await whole.parts.failover.gate.fetch_status(
            await whole.parts.failover.read_config(), whole.region, part.region
        )
        assert standing.stranded == (BUCKET,)

        await whole.put("a/1", b"untagged")
        await whole.delete("a/2")
        await eu.call("PUT", "/bkt/a/3?tagging", f"<Tagging><TagSet>{TAG}</TagSet></Tagging>".encode())
        await world.converge()
        monkeypatch.setattr(shard_config, "TOMBSTONE_MS_MIN", -DAY_MS)
        for site in world.sites:
            site.parts.sender.invalidate()
        await until(lambda: not any(site.rows("SELECT 1 FROM entries WHERE deleted") for site in world.sites))
        await world.converge()
        assert [await part.get(key) for key in keys] == [b"untagged", None, b"1", None]

        await eu.call("PUT", "/bkt?replication", rule("us::bkt", "<Prefix>b/</Prefix>"))
        await world.converge()
        assert [await part.get(key) for key in keys] == [b"untagged", None, b"1", b"1"]


@pytest.mark.slow
async def test_a_marker_follows_a_version_that_it_had_overtaken(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world, doors(world) as (eu, _):
        whole, part = world.sites
        await whole.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
        await eu.call("PUT", "/bkt?replication", rule("us::bkt", FILTER))
        await world.converge()
        world.wires.cut("eu", "us")
        await whole.put("a/k", b"earlier")
        await eu.call("PUT", "/bkt/a/k", bytes(5 << 20), TAGGED)
        await whole.delete("a/k")
        world.wires.heal()
        await world.converge()
        assert part.rows("SELECT size, marker FROM versions ORDER BY stamp") == [(5 << 20, 0), (0, 1)]


async def test_lag_and_comparisons_go_on_when_one_bucket_has_unreadable_settings(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        world.wires.cut("eu", "us")
        await eu.put("k", b"1")
        await eu.objects.set_document(USER, BUCKET, REPLICATION, b'{"later": 1}', deadline=soon())
        assert [one.operations for one in await read_backlogs(eu.meta, deadline=soon())] == [1]
        (found,), _ = await eu.parts.anti_entropy.compare(eu.region, us.region, Bookmark(), mend=False)
        assert "cannot read" in str(found.trouble)


@pytest.mark.slow
async def test_stale_copies_seed_no_region_that_is_added_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard_config, "TOMBSTONE_MS_MIN", -DAY_MS)
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        await configure(eu, regions=["eu", "us"])
        await world.converge()
        await us.put("k", b"1")
        await configure(eu, regions=["eu"])
        await world.converge()
        await eu.delete("k")
        await until(lambda: not eu.rows("SELECT 1 FROM entries"))
        await configure(eu, regions=["eu", "ap"])
        await world.converge()
        assert await eu.get("k") is await ap.get("k") is None
