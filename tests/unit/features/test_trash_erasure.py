"""A purge is followed by an erasure, and leaves nothing in the metadata's database."""

from __future__ import annotations

import os
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import AsyncMock

import apsw
import pytest

import dwd.node.features  # noqa: F401 - registers the settings
from dwd.base.errors import StorageFailed
from dwd.base.ids import DeviceId
from dwd.blocks.placement.topology import DeviceHealth
from dwd.features.trash import erase_job
from dwd.features.trash.erase_job import EraseKind, EraseStarter, PurgeRecords
from dwd.features.trash.purge_job import PurgeKind
from dwd.meta.store.vacuum import vacuum
from dwd.objects.bulk_delete import erasure
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.restore_site import OWNER, Site


@pytest.fixture
async def store(tmp_path, monkeypatch):
    monkeypatch.setattr(erasure, "wait_for_repairs", AsyncMock())
    purging = SimpleNamespace(purge=AsyncMock(return_value=0))
    topology = SimpleNamespace(devices=lambda: {DeviceId(1): SimpleNamespace(health=DeviceHealth.UP)})

    def build_kinds(dr):
        erase = EraseKind(meta=dr.meta, clock=CLOCK, jobs=dr.jobs, rewriter=None, purging=purging, topology=topology)
        return PurgeKind(dr.meta, CLOCK), erase

    async with dr_node(tmp_path, build_kinds) as node:
        store = Site(node)
        store.purging = purging
        await store.objects.create_bucket(OWNER, "photos", deadline=soon())
        yield store


async def purge(store, key):
    await store.delete(key)
    assert not (await store.node.run("trash.purge", bucket="photos", prefix=key)).error


async def list_waiting(store):
    return {kept.value.bucket async for kept in PurgeRecords(store.meta, CLOCK).each()}


async def test_erasure_starts_when_a_purge_is_due_and_repeats_until_every_device_has_done_it(store, monkeypatch):
    await store.put("a", b"secret")
    await purge(store, "a")
    jobs = SimpleNamespace(start=AsyncMock())
    await EraseStarter(store.meta, CLOCK, jobs).work()
    jobs.start.assert_not_called()
    monkeypatch.setattr(erase_job, "DUE_MS", 0)
    await EraseStarter(store.meta, CLOCK, jobs).work()
    assert jobs.start.call_args.args == ("trash.erase", {})

    assert (await store.node.run("trash.erase")).result == "erased the deleted data of 1 bucket"
    assert await list_waiting(store) == {"photos"}  # the Raft logs may still have it
    monkeypatch.setattr(erase_job, "KEPT_MS", 0)
    store.purging.purge.side_effect = StorageFailed("blocks.device_read_only", "it is read-only")
    assert "tries 1 device again" in (await store.node.run("trash.erase")).result
    assert await list_waiting(store) == {"photos"}
    store.purging.purge.side_effect = None
    await store.node.run("trash.erase")
    assert await list_waiting(store) == set()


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
