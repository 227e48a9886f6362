"""The trash gives way and emptied buckets are reported, on real shards with a modeled disk."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwctl.views.status_page import render_trash
from dwd.api.admin.context import DeviceReport
from dwd.base.errors import NoSpace, Unavailable
from dwd.base.ids import DeviceId, NodeId
from dwd.base.instants import parse_time
from dwd.base.units import DAY_MS, GIB, KIB
from dwd.base.versions import Versioning
from dwd.cluster.decommission.rpc.node_reports import decode_spaces
from dwd.features.trash import doctor, emptied_worker, eviction, space_worker
from dwd.features.trash.core.emptying import Emptying, ObjectCount, add_occasion
from dwd.features.trash.disks import LocalDisks
from dwd.features.trash.status import add_trash
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.shard.trash.commands import ListTrash
from dwd.meta.disk import reclaiming
from dwd.meta.trash.client import Trash
from dwd.objects.core.headers import ObjectHeaders
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.runtime.worker import Progress, Worker
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.proofs import proves
from tests.support.features.alerts import alerts
from tests.support.objects.bodies import ADMIN, BytesBody

__all__ = ["alerts"]  # a fixture

SIZE = 128 * KIB
DEVICE = DeviceId(7)
BUCKETS = ("aaa", "zzz")
"""They are in different shards."""


class Site:
    """A node whose device frees nothing by itself, as while garbage collection lags. Its sizes count objects."""

    def __init__(self, node: ObjectNode, stack: ExitStack) -> None:
        self.node, self.stack, self.free, self.used, self.seconds_ahead = node, stack, 1_000, 0, 0
        self.metadata = SimpleNamespace(free=GIB, total=GIB, reusable=0, low_bytes=0, trash=0)
        self.disks = LocalDisks(devices=AsyncMock(), metadata=self.metadata, metadata_file_system=1)

    def build_context(self) -> FakeContext:
        return FakeContext(
            node=NodeId(1),
            meta=self.node.meta,
            clock=SimpleNamespace(monotonic=lambda: CLOCK.monotonic() + self.seconds_ahead, unix_ms=CLOCK.unix_ms),
            blocks=self,
            topology=SimpleNamespace(devices=lambda: {DEVICE: SimpleNamespace(is_placeable=True)}),
            workers=Mock(),
            stack=self.stack,
            components={LocalDisks: self.disks},
        )

    async def start(self, module=space_worker) -> Worker:
        (worker,) = module.build_workers(self.build_context())
        await settle(worker)
        return worker

    async def devices(self, *, recount: bool) -> list[DeviceReport]:
        sizes = {"used": self.used * SIZE, "free": self.free * SIZE, "total": 1_000 * GIB}
        return [DeviceReport(device=DEVICE, path="/d", weight=1, failed="", fragments=0, **sizes)]

    async def put(self, key: int, size: int = 1, bucket: str = "aaa") -> None:
        body = BytesBody(os.urandom(size))
        await self.node.service.put(ADMIN, bucket, str(key), body, headers=ObjectHeaders(), deadline=soon())

    async def delete(self, key: int, bucket: str = "aaa") -> None:
        await self.node.service.delete(ADMIN, bucket, str(key), deadline=soon())

    async def fill_trash(self, size: int = SIZE) -> None:
        """Deletes the keys 0 to 19 in order, alternating between the shards."""
        for key in range(20):
            await self.put(key, size, BUCKETS[key % 2])
            await self.delete(key, BUCKETS[key % 2])
            await pass_millisecond()
        self.used = 20 * size // SIZE

    async def list_trash(self) -> list[int]:
        meta = self.node.meta
        queries = [ListTrash(bucket=name, created=meta.view.bucket(name).created) for name in BUCKETS]
        return sorted([int(entry.object.key) for query in queries async for entry in Trash(meta, CLOCK).each(query)])


async def pass_millisecond() -> None:
    began = CLOCK.unix_ms()
    while CLOCK.unix_ms() <= began + 1:  # noqa: ASYNC110 - timestamps come from the real clock
        await asyncio.sleep(0.001)


async def settle(worker: Worker) -> None:
    while await worker.work() is Progress.BUSY:
        pass


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(eviction, "SPAN_MS_MIN", 1)
    monkeypatch.setattr(eviction, "AGE_SHARE", 0)
    async with object_node(tmp_path, shards=2) as node:
        await node.meta.control(SetSetting(name="trash.period", value="7d"), deadline=soon())
        for bucket in BUCKETS:
            await node.service.create_bucket(ADMIN, bucket, deadline=soon())
        with ExitStack() as stack:
            yield Site(node, stack)


@proves("TrashShrinking")
async def test_oldest_entries_of_all_shards_go_once_when_two_nodes_run_short(alerts: Bench, site: Site) -> None:
    await site.fill_trash()
    workers = [await site.start(), space_worker.TrashSpaceWorker(site.build_context())]
    await settle(workers[1])
    await alerts.is_quiet("TrashShrinking")
    assert await site.list_trash() == list(range(20))
    site.disks.devices.set_trash_bytes.assert_awaited_with(DEVICE, pytest.approx(20 * SIZE, rel=0.01))
    site.free = 1
    for worker in workers * 3:
        await settle(worker)
    assert await site.list_trash() == list(range(3, 20))
    await alerts.fires("TrashShrinking")
    site.seconds_ahead = 3_600
    await alerts.resolves("TrashShrinking")


async def test_deleting_from_a_nearly_full_store_drops_nothing(site: Site) -> None:
    worker = await site.start()
    site.free, site.used = 1, 20
    await settle(worker)
    await site.fill_trash()
    await settle(worker)
    assert await site.list_trash() == list(range(20))


async def test_other_shards_give_way_when_one_has_no_leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.fill_trash()
    worker, meta, propose = await site.start(), site.node.meta, site.node.meta.shard

    async def propose_unless_first(group, command, **options):
        if group == meta.view.group_of("aaa", ""):
            raise Unavailable("meta.no_leader", "no leader")
        return await propose(group, command, **options)

    monkeypatch.setattr(meta, "shard", propose_unless_first)
    site.free = 1
    await settle(worker)
    assert set(range(20)).difference(await site.list_trash()) == {1, 3, 5}


async def test_inline_entries_give_way_to_the_metadata_disk(site: Site) -> None:
    await site.fill_trash(10 * KIB)
    worker = await site.start()
    site.metadata.free = site.metadata.trash // 3
    for _ in range(3):
        await settle(worker)
    assert await site.list_trash() == list(range(7, 20))


async def test_refused_write_waits_only_while_the_trash_has_space(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reclaiming, "RETRY_SECONDS", 0)
    refusal, waiter = NoSpace("blocks.no_space", "full"), site.node.meta.space_waiter
    await site.fill_trash()
    worker = await site.start()
    assert await waiter.retry(AsyncMock(side_effect=[refusal, "stored"]), refusal, soon()) == "stored"
    with pytest.raises(NoSpace):
        await waiter.retry(AsyncMock(), refusal, CLOCK.monotonic())
    site.free = -100  # other programs have filled the disk
    await settle(worker)
    assert len(await site.list_trash()) == 20
    with pytest.raises(NoSpace):
        await waiter.retry(AsyncMock(), refusal, soon())
    site.free = -20
    await settle(worker)
    site.seconds_ahead = 100
    await settle(worker)
    with pytest.raises(NoSpace):
        await waiter.retry(AsyncMock(), refusal, soon())


async def test_status_gives_the_age_of_the_oldest_entry(site: Site) -> None:
    async def render(**fields) -> str:
        reply = pb.ClusterStatusReply(now_unix_ms=CLOCK.unix_ms() + 3 * DAY_MS, **fields)
        await add_trash(site.build_context(), reply)
        return render_trash(reply)

    assert await render() == "trash: empty (period 7d)"
    await site.fill_trash(1)
    assert await render() == "trash: reaches back 3 days (period 7d); 20 objects, 20 B, counted as free"
    assert await render(unknown_shards=[1]) == "trash: contents unknown (period 7d)"


async def test_doctor_learns_whether_the_trash_is_off(site: Site) -> None:
    is_off = doctor.CHECKS.sources[doctor.SOURCE]
    assert not await is_off(site.build_context())
    await site.node.meta.control(SetSetting(name="trash.period", value="off"), deadline=soon())
    assert await is_off(site.build_context())


def test_repair_and_what_if_count_the_trash_as_free() -> None:
    device = pb.DeviceInfo(id=f"{DEVICE:016x}", total_bytes=100, free_bytes=10, used_bytes=90, trash_bytes=60)
    space = decode_spaces([pb.NodeStatusReply(devices=[device])], only_readable=False)[DEVICE]
    assert (space.free, space.used) == (70, 30)


@pytest.mark.parametrize("kind", ["plain", "versioned", "removed"])
@proves("BucketEmptied")
async def test_alert_names_a_time_between_the_uploads_and_the_deletions(alerts: Bench, site: Site, kind: str) -> None:
    service, worker = site.node.service, await site.start(emptied_worker)
    if kind == "versioned":
        await service.set_versioning(ADMIN, "aaa", Versioning.ENABLED, deadline=soon())
    await asyncio.gather(*map(site.put, range(24)))
    uploaded_ms = CLOCK.unix_ms()
    await pass_millisecond()
    await site.delete(0)
    first_deleted_ms = CLOCK.unix_ms()
    await pass_millisecond()
    await settle(worker)
    await asyncio.gather(*map(site.delete, range(1, 10)))
    await settle(worker)
    await alerts.is_quiet("BucketEmptied")
    await asyncio.gather(*map(site.delete, range(10, 24)))
    if kind == "removed":
        await service.delete_bucket(ADMIN, "aaa", deadline=soon())
    await settle(worker)
    labels = dict((await alerts.fires("BucketEmptied")).labels)
    assert labels["bucket"] == "aaa"
    assert uploaded_ms < parse_time(labels["since"], CLOCK.unix_ms()) < first_deleted_ms
    if kind == "removed":
        await service.create_bucket(ADMIN, "aaa", deadline=soon())
    await asyncio.gather(*map(site.put, range(24)))
    await settle(worker)
    await alerts.resolves("BucketEmptied")


@pytest.mark.parametrize(
    ("counts", "is_emptied"),
    [
        ([100, 49], True),
        ([100, 80, 81, 60, 40], True),
        ([100, 50], False),
        ([19, 0], False),
        ([100, *[70] * 6, 40], False),
    ],
)
def test_bucket_is_emptied_when_most_objects_go_without_a_long_pause(counts: list[int], is_emptied: bool) -> None:
    count = ObjectCount(objects=0, seen_ms=0)
    declines = [count.add(objects, minute * 60_000) for minute, objects in enumerate(counts)]
    assert any(declines) == is_emptied


@pytest.mark.parametrize(("interval_ms", "warnings"), [(DAY_MS, 2), (31 * DAY_MS, 2), (60_000, 5), (90 * DAY_MS, 5)])
def test_regular_emptying_becomes_routine(interval_ms: int, warnings: int) -> None:
    occasions, alarms = (), []
    for now_ms in range(0, 5 * interval_ms, interval_ms):
        occasions = add_occasion(occasions, now_ms)
        alarms.append(Emptying(objects=20, since_ms=0, noticed_ms=now_ms, occasions_ms=occasions).is_alarming(now_ms))
    assert alarms.count(True) == warnings
