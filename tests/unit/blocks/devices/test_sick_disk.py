"""Healthy disks give their space back and are scrubbed while another disk hangs or fails."""

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest

from dwd.base.blocks import Owner
from dwd.base.errors import StorageFailed
from dwd.base.ids import NodeId
from dwd.base.policy import Policy
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.scrub_worker import ScrubWorker
from dwd.blocks.devices.volume_workers import CompactionWorker, IndexWorker
from dwd.blocks.healing.gc import GcOptions, GcWorker
from dwd.runtime.tasks import Tasks
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue

NODE = NodeId(1)


async def store_garbage(cluster: MemoryCluster, tasks: Tasks, count: int) -> tuple[GcWorker, MemoryCatalogue]:
    """Stores one live block and `count` deleted ones on both devices."""
    catalogue, policy, owner = MemoryCatalogue(), Policy(profile="replica-2"), Owner(bucket="b", key="k")
    for number in range(1 + count):
        block = await cluster.stores[NODE].write(bytes(20_000), policy=policy, owner=owner, deadline=cluster.soon)
        catalogue.add(block)
        if number:
            catalogue.give_up(block.block)
    worker = GcWorker(
        catalogue=catalogue,
        topology=NodeTopology(cluster.topology, NODE),
        fragments=cluster.router(NODE),
        clock=cluster.clock,
        options=GcOptions(delay_seconds=0),
        tasks=tasks,
    )
    return worker, catalogue


async def test_healthy_disk_is_looked_after_when_another_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.runtime.isolated_steps.WAIT_SECONDS", 0.01)
    monkeypatch.setattr("dwd.runtime.isolated_steps.IDLE_SECONDS", 0)
    async with MemoryCluster(tmp_path, nodes=1, devices=2) as cluster, Tasks("test", pytest.fail) as tasks:
        local, (gc, catalogue) = cluster.wire.services[NODE], await store_garbage(cluster, tasks, 3)
        sick, healthy = local.devices()
        await healthy.volumes.seal()
        scrub = ScrubWorker(
            local=local, findings=BadFragments(), period_days=lambda: 7, clock=cluster.clock, tasks=tasks
        )

        async def hang(*_: object) -> None:
            await asyncio.Event().wait()

        with patch.multiple(sick, run=hang, delete=hang), patch.object(sick.volumes, "run", hang):
            workers = (gc, IndexWorker(local, tasks), CompactionWorker(local, lambda *_: None, tasks), scrub)
            async with asyncio.timeout(30):
                while 1 in healthy.volumes.list_segments() or not scrub.states()[healthy.id][0].last.order:
                    await scrub.order("job", [sick.id, healthy.id], full_speed=True)
                    for worker in workers:
                        await worker.work()
        assert len(catalogue.gc) == 3


async def test_deletes_are_not_repeated_when_too_many_wait_for_a_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.blocks.healing.gc.WAITING_MAX", 1)
    async with MemoryCluster(tmp_path, nodes=1, devices=2) as cluster, Tasks("test", pytest.fail) as tasks:
        gc, catalogue = await store_garbage(cluster, tasks, 3)
        sick, healthy = cluster.wire.services[NODE].devices()
        with (
            patch.object(sick, "delete", side_effect=StorageFailed("test.disk", "EROFS")),
            patch.object(healthy, "delete") as deletes,
        ):
            for _ in range(3):
                await gc.work()
        assert deletes.call_count == 1
        async with asyncio.timeout(30):
            while catalogue.gc:
                await gc.work()


async def test_waiting_deletes_are_forgotten_when_another_node_leads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.blocks.healing.gc.WAITING_MAX", 1)
    async with MemoryCluster(tmp_path, nodes=1, devices=2) as cluster, Tasks("test", pytest.fail) as tasks:
        gc, catalogue = await store_garbage(cluster, tasks, 2)
        first, second = cluster.wire.services[NODE].devices()
        with patch.object(first, "delete", side_effect=StorageFailed("test.disk", "EIO")):
            await gc.work()
        with patch.object(catalogue, "groups", return_value=()):
            await gc.work()
        del catalogue.gc[min(catalogue.gc)]
        for sick, healthy in ((first, second), (second, first)):  # the row goes only if the first answer is remembered
            with (
                patch.object(sick, "delete", side_effect=StorageFailed("test.disk", "EIO")),
                patch.object(healthy, "delete"),
            ):
                await gc.work()
        assert not catalogue.gc
