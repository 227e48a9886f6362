"""A region that is removed from a bucket keeps its locked copies, and can return with all of them."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, DwError, SafetyRefused
from dwd.base.formats import classification as classes
from dwd.base.replication import Rule
from dwd.base.units import DAY_MS
from dwd.base.versions import Lock, LockMode
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.shard.replication.commands import CollectTombstones, Copy, DropCopies
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.records import Records
from dwd.objects import replication
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.documents import store_document
from dwd.objects.removed_regions import RegionRemoval
from dwd.regions.failover.core import transitions
from dwd.regions.replication import left_copies
from dwd.regions.replication.copies import BUCKET_GONE
from dwd.regions.replication.drop_copies import LeftBuckets
from dwd.regions.replication.rollback.purge import Purge
from dwd.regions.replication.rollback.watermarks import Watermark
from dwd.regions.replication.shard_config import is_step_postponed
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, SHARD, USER, federation
from tests.support.fakes.solo_job import SoloJob, carry_out
from tests.support.fakes.waiting import until
from tests.support.regions.copies import drop, lock
from tests.support.regions.replication import configure, move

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


@pytest.mark.parametrize("is_filtered", [False, True])
async def test_region_returns_to_an_old_bucket_with_its_copies_and_learns_of_deletions(
    tmp_path, monkeypatch, is_filtered
):
    monkeypatch.setattr(replication, "RECENT_MS", -DAY_MS)
    async with federation(tmp_path, "eu", "us") as world:
        (eu, us), collect = world.sites, CollectTombstones(bucket=BUCKET, before=0)
        if is_filtered:
            await move(world, "eu")
            await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="g"),), deadline=soon())
            await Records("region-removal", RegionRemoval, meta=eu.meta, clock=CLOCK).remove(
                f"{BUCKET}/{us.region.number}"
            )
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


@pytest.mark.slow
async def test_region_returns_to_an_old_bucket_through_any_region(tmp_path, monkeypatch):
    monkeypatch.setattr(replication, "RECENT_MS", -DAY_MS)
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        await eu.put("kept", b"1")
        for through in (ap, us):
            await eu.put("gone", b"22")
            await world.converge()
            await move(world, "ap", "eu")
            await eu.delete("gone")
            world.wires.cut("eu", "us", "ap")
            with pytest.raises(SafetyRefused, match="stale copies"):
                await configure(through, everywhere=True)
            world.wires.heal()
            await configure(through, everywhere=True)
            await until(lambda: not any(site.meta.view.replication(BUCKET).regions for site in world.sites))
            await until(lambda: us.rows(SIZES) == [(1,)])


@pytest.mark.parametrize("is_collected", [False, True])
async def test_region_that_release_1_3_removed_returns_unless_a_tombstone_is_gone(tmp_path, monkeypatch, is_collected):
    monkeypatch.setattr(replication, "RECENT_MS", -DAY_MS)
    monkeypatch.setattr("dwd.api.admin.rpc.bucket_regions.record_removals", AsyncMock())
    async with federation(tmp_path, "eu", "us") as world:
        (eu, us), arguments = world.sites, {"bucket": BUCKET, "keep": "yes"}
        await eu.put("kept", b"1")
        await eu.put("gone", b"22")
        await world.converge()
        await move(world, "eu")
        await world.converge()
        await eu.delete("gone")
        if is_collected:
            await world.eventually(eu.collect_tombstones)
        await us.parts.leaving.run(SoloJob(await us.parts.leaving.plan(arguments, force=False), arguments))
        if is_collected:
            with pytest.raises(SafetyRefused, match="stale copies"):
                await move(world, "eu", "us")
        else:
            await move(world, "eu", "us")
            await world.converge()
            assert us.rows(SIZES) == [(1,)]


@pytest.fixture
async def world(tmp_path):
    async with federation(tmp_path, "eu", "us") as made:
        for kind, body in ((VERSIONING, ENABLED), (OBJECT_LOCK, encode_rule(LockRule()))):
            await store_document(made.sites[0].parts.objects, BUCKET, kind, body, deadline=soon())
        yield made


def comply():
    return Lock(mode=LockMode.COMPLIANCE, until_unix_ms=CLOCK.unix_ms() + DAY_MS)


async def leave(world):
    await world.converge()
    await move(world, "eu")
    await world.converge()


async def lock_one_of_two(world):
    eu = world.sites[0]
    await lock(eu, (await eu.put("k", b"1")).version, retention=comply())
    await eu.put("k", b"22")
    await world.converge()


async def lose_all_and_delete_bucket(eu):
    """Only a region that has lost its locked versions can delete their bucket."""
    with pytest.raises(Conflict):
        await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    rows = eu.rows("SELECT slot, changed FROM entries")
    copies = tuple(Copy(slot=Slot(key="k", name=name), changed=changed) for name, changed in rows)
    await eu.meta.shard(SHARD, DropCopies(bucket=BUCKET, copies=copies), deadline=soon())
    await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())


async def is_job_started(site):
    jobs = AsyncMock()
    await LeftBuckets(meta=site.meta, kind=site.parts.leaving, jobs=jobs, clock=CLOCK).work()
    return jobs.start.called


async def test_each_removal_starts_one_prompt_job_that_keeps_the_copies(world):
    us, jobs = world.sites[1], AsyncMock()
    worker = LeftBuckets(meta=us.meta, kind=us.parts.leaving, jobs=jobs, clock=CLOCK)
    await lock_one_of_two(world)
    for removals in (1, 2):
        await leave(world)
        for _ in range(4):
            await worker.work()
        assert jobs.start.call_count == removals
        job = await carry_out(us.parts.leaving, jobs.start.call_args.args[1])
        assert (job.done, job.proposed) == (2, [])
        assert "keeps its copies" in job.result
        await move(world, "eu", "us")


async def test_deleting_the_replication_configuration_keeps_the_copies_until_they_are_dropped(world, monkeypatch):
    (eu, us), jobs = world.sites, AsyncMock()
    monkeypatch.setattr(left_copies, "LEAVE_GRACE", replace(left_copies.LEAVE_GRACE, default=0))
    await eu.put("k", b"1")
    await move(world, "eu", "us")
    await world.converge()
    await eu.objects.set_destinations(USER, BUCKET, (), deadline=soon())
    await configure(eu, regions=("eu",), read_through=True)
    await world.converge()
    assert await replication.get_destinations(eu.parts.objects, USER, BUCKET, deadline=soon()) == ()
    worker = LeftBuckets(meta=us.meta, kind=us.parts.leaving, jobs=jobs, clock=CLOCK)
    for _ in range(4):
        await worker.work()
    assert [call.args[1] for call in jobs.start.call_args_list] == [{"bucket": BUCKET, "keep": "yes"}]
    assert (
        "until you run `dwctl geo drop-copies"
        in (await carry_out(us.parts.leaving, jobs.start.call_args.args[1])).result
    )
    await drop(us)
    assert us.rows(SIZES) == []
    await move(world, "eu", "us")
    assert us.meta.view.replication(BUCKET).kept == ()


async def test_locks_that_change_after_the_removal_apply(world):
    eu, us = world.sites
    held, retained, lifted, _ = [(await eu.put("k", bytes(size))).version for size in (1, 2, 3, 4)]
    await lock(eu, lifted, hold=True)
    await leave(world)
    await lock(eu, held, hold=True)
    await lock(eu, retained, retention=comply())
    await lock(eu, lifted, hold=False)
    await drop(us)
    assert us.rows(SIZES) == [(1,), (2,)]


async def test_more_locked_copies_are_checked_less_often(world, monkeypatch):
    us = world.sites[1]
    await lock_one_of_two(world)
    await leave(world)
    await drop(us)
    monkeypatch.setattr(left_copies, "LOCKED_AGAIN_MS", 0)
    for ms, is_due in ((DAY_MS, False), (0, True)):
        monkeypatch.setattr(left_copies, "LOCKED_AGAIN_MS_PER_COPY", ms)
        assert await is_job_started(us) == is_due


async def test_a_lock_that_has_ended_revives_no_deleted_bucket(world):
    eu, us = world.sites
    version = (await eu.put("k", b"1")).version
    await lock(eu, version, hold=True)
    await leave(world)
    await drop(us)
    await lock(eu, version, hold=False)
    await eu.objects.delete_version(USER, BUCKET, "k", version, deadline=soon())
    await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    await world.eventually(lambda: is_job_started(us))
    await drop(us)
    await until(lambda: not us.meta.view.buckets())
    assert not eu.meta.view.buckets()


async def test_compliance_lock_outlives_the_bucket_in_the_remaining_region(world):
    eu, us = world.sites
    await lock_one_of_two(world)
    await leave(world)
    await lose_all_and_delete_bucket(eu)
    await world.eventually(lambda: is_job_started(us))
    await drop(us, force=True)
    await until(eu.meta.view.buckets)
    assert us.rows(SIZES) == [(1,)]


@pytest.mark.parametrize("removed", [1, 2])
async def test_copies_stay_when_either_region_is_removed_from_the_federation(world, removed):
    us = world.sites[1]
    await lock_one_of_two(world)
    await leave(world)
    remaining = world.sites[2 - removed]
    charter = await remaining.parts.failover.change_config(lambda known: transitions.remove(known, removed))
    await us.parts.paxos.learn(encode_charter(charter), deadline=soon())
    with pytest.raises(DwError, match="removed"):
        await drop(us, force=True)
    assert us.rows(SIZES) == [(1,), (2,)]


async def test_purge_of_outdated_disks_spares_a_compliance_lock(world):
    eu, us = world.sites
    await lock_one_of_two(world)
    links, view = AsyncMock(), us.meta.view
    links.ask.side_effect = Conflict(BUCKET_GONE, "the bucket was deleted")
    bucket = {"row": view.bucket(BUCKET), "identity": view.shared_bucket_id(BUCKET)}
    await Purge(
        meta=us.meta, links=links, clock=CLOCK, own=us.region, peer=eu.region, heard=Watermark(), **bucket
    ).run()
    assert us.rows(SIZES) == [(1,)]


async def test_purge_of_outdated_disks_spares_the_hold_of_a_data_class(world):
    eu, us = world.sites
    held = classes.Classification(
        labels=(classes.Label(data_class=classes.DataClass.INTERNAL, prefix="held"),),
        holds=(classes.Hold(name="case", data_class=classes.DataClass.INTERNAL),),
    )
    document = classes.encode_classification(held)
    await store_document(eu.parts.objects, BUCKET, classes.CLASSIFICATION, document, deadline=soon())
    await eu.put("held", b"1")
    await eu.put("free", b"22")
    await world.converge()
    links, view = AsyncMock(), us.meta.view
    links.ask.side_effect = Conflict(BUCKET_GONE, "the bucket was deleted")
    bucket = {"row": view.bucket(BUCKET), "identity": view.shared_bucket_id(BUCKET)}
    await Purge(
        meta=us.meta, links=links, clock=CLOCK, own=us.region, peer=eu.region, heard=Watermark(), **bucket
    ).run()
    assert us.rows(SIZES) == [(1,)]
