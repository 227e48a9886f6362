"""A region that is removed from a bucket keeps its locked copies, and can return with all of them."""

from __future__ import annotations

import pytest

from dwd.base.formats import classification as classes
from dwd.base.units import DAY_MS
from dwd.base.versions import Lock, LockMode
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.shard.replication.commands import CollectTombstones
from dwd.objects import replication
from dwd.objects.documents import store_document
from dwd.regions.replication.shard_config import is_step_postponed
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, federation
from tests.support.regions.copies import drop, lock
from tests.support.regions.replication import move

pytestmark = pytest.mark.slow
SIZES = "SELECT size FROM entries WHERE NOT deleted ORDER BY size"


async def test_locked_versions_stay_despite_force_until_their_locks_end(tmp_path):
    async def set_document(kind, body):
        await store_document(eu.parts.objects, BUCKET, kind, body, deadline=soon())

    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await set_document(VERSIONING, ENABLED)
        versions = [(await eu.put("k", bytes(size))).version for size in (1, 2, 3, 4)]
        await eu.put("class", bytes(5))
        await set_document(OBJECT_LOCK, b"{}")
        for version, mode in zip(versions, (LockMode.COMPLIANCE, LockMode.GOVERNANCE), strict=False):
            await lock(eu, version, retention=Lock(mode=mode, until_unix_ms=CLOCK.unix_ms() + DAY_MS))
        await lock(eu, versions[2], hold=True)
        held = classes.Classification(
            labels=(classes.Label(data_class=classes.DataClass.INTERNAL, prefix="class"),),
            holds=(classes.Hold(name="case", data_class=classes.DataClass.INTERNAL),),
        )
        await set_document(classes.CLASSIFICATION, classes.encode_classification(held))
        await world.converge()
        await move(world, "eu")
        await world.converge()
        await drop(us, force=True)
        assert us.rows(SIZES) == [(1,), (2,), (3,), (5,)]

        await lock(eu, versions[2], hold=False)
        await eu.objects.delete_version(USER, BUCKET, "k", versions[2], deadline=soon())
        await drop(us)
        assert us.rows(SIZES) == [(1,), (2,), (5,)]
        await move(world, "eu", "us")
        await world.converge()
        assert us.rows(SIZES) == [(1,), (2,), (4,), (5,)]


async def test_region_returns_to_an_old_bucket_with_its_copies_and_learns_of_deletions(tmp_path, monkeypatch):
    monkeypatch.setattr(replication, "RECENT_MS", -DAY_MS)
    async with federation(tmp_path, "eu", "us") as world:
        (eu, us), collect = world.sites, CollectTombstones(bucket=BUCKET, before=0)
        await eu.put("kept", b"1")
        await eu.put("gone", b"22")
        await world.converge()
        await move(world, "eu")
        await eu.delete("gone")
        postponed = [is_step_postponed(eu.meta.view, collect, CLOCK.unix_ms() + days * DAY_MS) for days in (5, 7)]
        assert postponed == [True, False]
        await move(world, "eu", "us")
        await world.converge()
        assert us.rows(SIZES) == [(1,)]
