"""A purge is followed by an erasure, and leaves nothing in the metadata's database."""

import os
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import AsyncMock

import apsw
import pytest

import dwd.node.features  # noqa: F401 - registers the settings
from dwd.base.errors import Corrupt, StorageFailed, Unavailable
from dwd.base.ids import DeviceId
from dwd.base.units import DAY_MS
from dwd.blocks.placement.topology import DeviceHealth
from dwd.blocks.reader import KNOWN_LOST
from dwd.features.trash import erase_job
from dwd.features.trash.erase_job import EraseKind, EraseStarter, Purge, PurgeRecords
from dwd.features.trash.purge_job import PurgeKind
from dwd.meta.core.shard.bundles.commands import NextDueBundle
from dwd.meta.store.vacuum import vacuum
from dwd.objects.bulk_delete import erasure
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.restore_site import OWNER, Site


@pytest.fixture
async def store(tmp_path, monkeypatch):
    monkeypatch.setattr(erasure, "wait_for_repairs", AsyncMock())
    purging, rewriter = SimpleNamespace(purge=AsyncMock(return_value=0)), SimpleNamespace(rewrite=AsyncMock())
    topology = SimpleNamespace(devices=lambda: {DeviceId(1): SimpleNamespace(health=DeviceHealth.UP)})

    def build_kinds(dr):
        erase = EraseKind(
            meta=dr.meta, clock=CLOCK, jobs=dr.jobs, rewriter=rewriter, purging=purging, topology=topology
        )
        return PurgeKind(dr.meta, CLOCK), erase

    async with dr_node(tmp_path, build_kinds) as node:
        store = Site(node)
        store.purging, store.rewriter = purging, rewriter
        await store.objects.create_bucket(OWNER, "photos", deadline=soon())
        yield store


async def purge(store, key):
    await store.delete(key)
    assert not (await store.node.run("trash.purge", bucket="photos", prefix=key)).error


async def list_waiting(store):
    return {kept.value.bucket async for kept in PurgeRecords(store.meta, CLOCK).each()}


async def is_started_at(store, unix_ms):
    jobs = SimpleNamespace(start=AsyncMock(), page=store.node.parts.jobs.page)
    await EraseStarter(store.meta, SimpleNamespace(unix_ms=lambda: unix_ms, monotonic=CLOCK.monotonic), jobs).work()
    return jobs.start.called


async def test_erasure_starts_when_a_purge_is_due_and_repeats_until_every_device_has_done_it(store, monkeypatch):
    await store.put("a", b"secret")
    await purge(store, "a")
    (kept,) = [kept async for kept in PurgeRecords(store.meta, CLOCK).each()]
    due_ms = (kept.value.unix_ms // DAY_MS + 7) * DAY_MS  # a later purge on the same day must not postpone it
    assert not await is_started_at(store, due_ms - 1)
    assert await is_started_at(store, due_ms)

    assert (await store.node.run("trash.erase")).result == "erased the deleted data of 1 bucket"
    assert await list_waiting(store) == {"photos"}  # the Raft logs may still have it
    monkeypatch.setattr(erase_job, "KEPT_MS", 0)
    store.purging.purge.side_effect = StorageFailed("blocks.device_read_only", "it is read-only")
    assert "tries 1 device again" in (await store.node.run("trash.erase")).result
    assert await list_waiting(store) == {"photos"}
    store.purging.purge.side_effect = None
    await store.node.run("trash.erase")
    assert await list_waiting(store) == set()


async def test_failed_erasure_starts_again_only_after_a_day(store):
    await PurgeRecords(store.meta, CLOCK).put("photos/0", Purge(bucket="photos", unix_ms=0))
    store.purging.purge.side_effect = RuntimeError("a bug")
    assert (await store.node.run("trash.erase")).error
    assert not await is_started_at(store, CLOCK.unix_ms() + DAY_MS // 2)
    assert await is_started_at(store, CLOCK.unix_ms() + DAY_MS + 1000)


@pytest.mark.parametrize(
    "loss", [Corrupt("blocks.lost", "it is lost"), Unavailable("blocks.unreadable", "it is lost", **{KNOWN_LOST: True})]
)
async def test_lost_bundle_does_not_keep_other_data_from_being_erased(store, monkeypatch, loss):
    await PurgeRecords(store.meta, CLOCK).put("photos/0", Purge(bucket="photos", unix_ms=0))
    lost, read_group = SimpleNamespace(name=bytes([1]) * 16), store.meta.read_group

    async def find_lost_bundle(group, query, **options):
        if isinstance(query, NextDueBundle):
            return SimpleNamespace(bundle=lost if query.after < lost.name else None)
        return await read_group(group, query, **options)

    monkeypatch.setattr(store.meta, "read_group", find_lost_bundle)
    store.rewriter.rewrite.side_effect = loss
    assert not (await store.node.run("trash.erase")).error
    assert (store.rewriter.rewrite.called, store.purging.purge.called) == (True, True)
    assert await list_waiting(store) == {"photos"}


async def test_vacuum_returns_to_a_large_wal_that_a_reader_has_kept(store):
    for number in range(30):
        await store.put(str(number), os.urandom(12_000))
    machine = store.meta._databases._machines[SHARD]
    with closing(apsw.Connection(str(machine.live.path), flags=apsw.SQLITE_OPEN_READONLY)) as database:
        database.execute("BEGIN; SELECT count(*) FROM inline_data").fetchall()
        assert vacuum(machine, urgent=False, spare_bytes=0).is_postponed
    assert not vacuum(machine, urgent=False, spare_bytes=0).is_postponed


@pytest.mark.parametrize("size", [100, 12_000])
async def test_purged_inline_data_is_in_no_file_of_the_database_after_maintenance(store, size):
    for key in ("before", "secret", "after"):
        await store.put(key, os.urandom(size))
    machine = store.meta._databases._machines[SHARD]
    with closing(apsw.Connection(str(machine.live.path), flags=apsw.SQLITE_OPEN_READONLY)) as database:
        _, (encrypted,), _ = database.execute("SELECT data FROM inline_data ORDER BY id").fetchall()

    def is_on_disk():
        return any(encrypted[-32:] in path.read_bytes() for path in machine.live.path.parent.iterdir())

    assert is_on_disk()
    await purge(store, "secret")
    vacuum(machine, urgent=False, spare_bytes=0)
    assert machine.checkpoint()
    assert not is_on_disk()
