"""The trash gives way and emptied buckets are reported, on real shards with a modeled disk."""

import asyncio
import os
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from itertools import product
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import ANY, AsyncMock, Mock

import pytest

from dwctl.views.status_page import render_trash
from dwd.api.admin.context import DeviceReport
from dwd.api.admin.rpc import protection
from dwd.base import subjects
from dwd.base.errors import NoSpace, OutcomeUnknown, Unavailable
from dwd.base.ids import DeviceId, NodeId, stamp_from_unix_ms
from dwd.base.instants import parse_time
from dwd.base.limits import disk_reserve_bytes
from dwd.base.units import DAY_MS, GIB, KIB, MIB
from dwd.base.versions import Versioning
from dwd.blocks.store import ErasureBlockStore
from dwd.cluster.decommission.rpc.node_reports import decode_spaces
from dwd.features.trash import api, bundle_sweep, doctor, emptied_worker, losses, space_worker, survey
from dwd.features.trash.api import add_trash
from dwd.features.trash.core.emptying import Emptying, ObjectCount, add_occasion
from dwd.features.trash.core.headroom import DiskSpace, Headroom
from dwd.features.trash.disks import LocalDisks
from dwd.features.trash.survey import estimate_dropped_bytes
from dwd.meta.core.control.commands import CreateUser, Holder, Quota, SetQuota, SetSetting
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.records import table
from dwd.meta.core.shard.commands import AckGc
from dwd.meta.core.shard.queries import GcPage
from dwd.meta.core.shard.trash import read as trash_read
from dwd.meta.core.shard.trash.commands import END_OF_TIME, DropTrash, GetTrashTotals, ListTrash, TrashTotal
from dwd.meta.core.shard.trash.state import Loss
from dwd.meta.disk import reclaiming
from dwd.meta.disk.shortages import DiskShortage
from dwd.meta.store.databases import Databases
from dwd.meta.trash import buckets, expiry
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.objects.core.headers import ObjectHeaders
from dwd.objects.values import CopySource
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1.trash_pb2 import ListTrashBucketsRequest
from dwd.runtime.worker import Progress, Worker
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.proofs import proves
from tests.support.features.alerts import alerts
from tests.support.objects.bodies import ADMIN, BytesBody
from tests.support.objects.shared_blocks import body, compress, read, together

__all__ = ["alerts"]  # a fixture

SIZE = 128 * KIB
DEVICE = DeviceId(7)
BUCKETS = ("aaa", "zzz")
"""They are in different shards."""


class Site:
    """A node whose device frees nothing until `run` collects the garbage. Its sizes count objects."""

    def __init__(self, node: ObjectNode, stack: ExitStack) -> None:
        self.node, self.stack, self.free, self.used, self.seconds_ahead = node, stack, 1_000, 0, 0
        self.metadata = SimpleNamespace(free=GIB, total=GIB, reusable=0, trash=0)
        self.released, self.databases = 0, node.groups.databases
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
            components={LocalDisks: self.disks, ErasureBlockStore: self.node.shelf, Databases: self.databases},
        )

    async def start(self, module=space_worker) -> Worker:
        (worker,) = module.build_workers(self.build_context())
        await settle(worker)
        return worker

    async def devices(self, *, recount: bool) -> list[DeviceReport]:
        sizes = {"used": self.used * SIZE, "free": self.free * SIZE, "total": 1_000 * GIB}
        sizes["released"] = self.released * SIZE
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

    async def churn(self, bucket: str, count: int, first: int = 0) -> None:
        for key in range(first, first + count):
            await self.put(key, SIZE, bucket)
            await self.delete(key, bucket)
        self.used += count

    def count_held(self) -> int:
        return sum(map(len, self.node.shelf.held.values())) // SIZE

    async def run(self, worker: Worker, *, elsewhere: str = "") -> None:
        """Lets the worker take its steps, and collects the garbage after each. `elsewhere` uses other devices."""
        meta = self.node.meta
        for _ in range(12):
            held = self.count_held()
            await settle(worker)
            for group in meta.shards():
                rows = (await meta.read_group(group, GcPage(before=END_OF_TIME), deadline=soon())).rows
                if blocks := tuple(row.stored.block for row in rows):
                    await meta.shard(group, AckGc(blocks=blocks), deadline=soon())
                    released = sum(len(self.node.shelf.held.pop(block)) for block in blocks) // SIZE
                    if elsewhere and group == meta.view.group_of(elsewhere, ""):
                        held -= released
                    else:
                        self.released += released
            freed = held - self.count_held()
            self.free, self.used = self.free + freed, self.used - freed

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
    monkeypatch.setattr(bundle_sweep, "YOUNG_MS", -60_000)
    async with object_node(tmp_path, shards=2) as node:
        await node.meta.control(SetSetting(name="trash.period", value="7d"), deadline=soon())
        for bucket in BUCKETS:
            await node.service.create_bucket(ADMIN, bucket, deadline=soon())
        with ExitStack() as stack:
            yield Site(node, stack)


def watch_counter(monkeypatch: pytest.MonkeyPatch, loss: Loss) -> Mock:
    monkeypatch.setattr(losses.signals, "THINNED" if loss is Loss.THINNED else "EVICTED", counter := Mock())
    return counter


async def test_thinned_states_are_reported_by_bucket_without_an_alert(alerts: Bench, site: Site, monkeypatch) -> None:
    counter = watch_counter(monkeypatch, Loss.THINNED)
    worker, rewrites = await site.start(), 50
    for _ in range(rewrites + 1):
        await site.put(0)
        await settle(worker)
    lost = rewrites - len(await site.list_trash())
    assert sum(call.args[0] for call in counter.add.mock_calls if call.kwargs == {"bucket": "aaa"}) == lost > 0
    (event,) = site.node.meta.view.events(ListEvents(kinds=("bucket.trash_thinned", "bucket.trash_evicted"))).events
    assert (event.kind, event.severity.name, "bucket aaa" in event.text) == ("bucket.trash_thinned", "INFO", True)
    await alerts.is_quiet("TrashShrinking")


async def test_deletions_on_a_full_metadata_disk_are_reported_by_bucket(alerts: Bench, site: Site, monkeypatch) -> None:
    meta, counter = site.node.meta, watch_counter(monkeypatch, Loss.SKIPPED)
    await meta.control(SetSetting(name=TRASH_PERIOD.key(bucket="zzz"), value="off"), deadline=soon())
    await meta.refresh_view(deadline=soon())
    for bucket, key in product(BUCKETS, range(3)):
        await site.put(key, bucket=bucket)
    worker, shortage = await site.start(), DiskShortage(is_full=True, full_shards=tuple(meta.shards()))
    monkeypatch.setattr(meta.disk_shortages, "by_node", lambda: {NodeId(1): shortage})
    for bucket, key in product(BUCKETS, range(4)):
        await site.delete(key, bucket)
    await settle(worker)
    assert not await site.list_trash()
    counter.add.assert_called_once_with(3, bucket="aaa")
    (event,) = meta.view.events(ListEvents(kinds=("bucket.trash_skipped",))).events
    assert (event.about, event.severity.name) == ((subjects.bucket("aaa"),), "WARNING")
    assert dict((await alerts.fires("TrashShrinking")).labels) == {"bucket": "aaa"}


async def test_events_are_tried_once_a_pass_until_the_control_group_answers(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(losses, "BUCKETS_AT_ONCE", 1)
    worker = await site.start()
    for bucket in BUCKETS:
        worker.losses.report(bucket, Loss.SKIPPED, 1)
    with monkeypatch.context() as patch:
        patch.setattr(losses, "record", record := AsyncMock(side_effect=OutcomeUnknown("test.lost", "no answer")))
        await settle(worker)
        assert (record.await_count, worker.quiet_seconds) == (1, space_worker.QUIET_SECONDS)
    await settle(worker)
    assert len(site.node.meta.view.events(ListEvents(kinds=("bucket.trash_skipped",))).events) == len(BUCKETS)
    assert worker.quiet_seconds == space_worker.UNTIL_CHANGE


async def test_deletions_before_the_trash_was_turned_on_are_not_reported(site: Site) -> None:
    meta, worker = site.node.meta, await site.start()
    for period in ("off", "7d"):
        await meta.control(SetSetting(name="trash.period", value=period), deadline=soon())
        await meta.refresh_view(deadline=soon())
        await site.churn("aaa", 1)
    await settle(worker)
    assert not meta.view.events(ListEvents(kinds=("bucket.trash_skipped",))).events


@proves("TrashShrinking")
async def test_loss_is_reported_by_bucket(alerts: Bench, site: Site) -> None:
    await site.churn("aaa", 20)
    worker = await site.start()
    await alerts.is_quiet("TrashShrinking")
    site.disks.devices.set_trash_bytes.assert_awaited_with(DEVICE, pytest.approx(20 * SIZE, rel=0.01))
    site.free = 1
    await settle(worker)
    assert dict((await alerts.fires("TrashShrinking")).labels) == {"bucket": "aaa"}
    (event,) = site.node.meta.view.events(ListEvents(kinds=("bucket.trash_evicted",))).events
    assert "bucket aaa" in event.text
    site.seconds_ahead = 3_600
    await alerts.resolves("TrashShrinking")


async def test_oldest_entries_go_until_the_device_has_its_room(site: Site) -> None:
    await site.churn("aaa", 40)
    worker = await site.start()
    site.free = 1
    await site.run(worker)
    assert 0.15 * 41 <= site.free <= 0.25 * 41
    assert await site.list_trash() == list(range(site.free - 1, 40))


async def test_dropping_stops_when_the_device_gains_nothing(site: Site) -> None:
    await site.churn("aaa", 40)
    worker = await site.start()
    site.free = 1
    for site.seconds_ahead in range(0, 300, 10):
        await settle(worker)
    assert 32 <= len(await site.list_trash()) < 40


async def test_second_node_waits_for_the_space_that_the_first_has_dropped(site: Site) -> None:
    await site.churn("aaa", 40)
    first, second = await site.start(), space_worker.TrashSpaceWorker(site.build_context())
    await settle(second)
    site.free = 1
    await settle(first)
    left = await site.list_trash()
    for worker in (second, first) * 2:
        await settle(worker)
    assert await site.list_trash() == left != list(range(40))


async def test_deleting_from_a_nearly_full_store_drops_nothing(site: Site) -> None:
    worker = await site.start()
    site.free, site.used = 1, 20
    await settle(worker)
    await site.fill_trash()
    await site.run(worker)
    assert await site.list_trash() == list(range(20))


@pytest.mark.parametrize("free", [1, 3])
async def test_quiet_bucket_gives_way_for_an_unreachable_one_only_if_the_disk_stays_full(
    site: Site, monkeypatch: pytest.MonkeyPatch, free: int
) -> None:
    await site.churn("aaa", 30)
    await site.churn("zzz", 10, first=30)
    worker, meta, propose = await site.start(), site.node.meta, site.node.meta.shard

    async def propose_unless_first(group, command, **options):
        if group == meta.view.group_of("aaa", ""):
            raise Unavailable("meta.no_leader", "no leader")
        return await propose(group, command, **options)

    monkeypatch.setattr(meta, "shard", propose_unless_first)
    site.free = free
    for site.seconds_ahead in (0, 10):
        await settle(worker)
    assert await site.list_trash() == list(range(40))
    site.seconds_ahead = 20
    await settle(worker)
    assert (30 not in await site.list_trash()) == (free == 1)


async def test_drop_that_commits_without_an_answer_is_reported_and_awaited(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.churn("aaa", 40)
    worker, meta, propose = await site.start(), site.node.meta, site.node.meta.shard

    async def lose_answer(group, command, **options):
        await propose(group, command, **options)
        raise OutcomeUnknown("test.lost", "the answer got lost")

    monkeypatch.setattr(meta, "shard", lose_answer)
    counter = watch_counter(monkeypatch, Loss.EVICTED)
    site.free = 1
    for site.seconds_ahead in (0, 11, 22):
        await settle(worker)
    assert await site.list_trash() == list(range(1, 40))
    counter.add.assert_called_once_with(1, bucket="aaa")


async def test_full_disk_tries_entries_that_weigh_nothing(site: Site) -> None:
    service = site.node.service
    for key in range(20):
        await site.put(key, SIZE)
        await service.copy(ADMIN, CopySource(bucket="aaa", key=str(key)), "aaa", f"100{key}", deadline=soon())
        await site.delete(key)
        await site.delete(int(f"100{key}"))
    await Trash(site.node.meta, CLOCK).purge(DropTrash(bucket="aaa", prefix="100"))  # they carried the weight
    await service.create_upload(ADMIN, "aaa", "open", headers=ObjectHeaders(), checksum_kind=None, deadline=soon())
    site.used = 20
    worker = await site.start()
    site.free = 2
    await site.run(worker)
    assert len(await site.list_trash()) == 20
    site.free = 0
    await site.run(worker)
    assert 0 < site.free < 5


@pytest.mark.parametrize("is_stalled", [True, False])
async def test_deleted_bucket_stays_when_dropping_it_gains_nothing(site: Site, is_stalled: bool) -> None:
    await site.churn("aaa", 40)
    await site.node.service.delete_bucket(ADMIN, "aaa", deadline=soon())
    worker = await site.start()
    site.free = 1 if is_stalled else 3
    for site.seconds_ahead in range(0, 300, 31):
        await (settle(worker) if is_stalled else site.run(worker, elsewhere="aaa"))
    (total,) = await Trash(site.node.meta, CLOCK).totals("aaa")
    assert 32 <= total.entries < 40


def test_full_disk_goes_on_with_bundles_that_return_only_with_their_last_entry() -> None:
    headroom, space = Headroom(), DiskSpace(room=0, used=GIB, wanted=GIB, weight=GIB, released=0)
    step = headroom.plan_step(space, 0)
    headroom.begin_step(space, step, 0, deferred=step)
    assert headroom.plan_step(space, 1) >= step > 0


async def test_next_bucket_gives_way_when_the_largest_lies_on_other_devices(site: Site) -> None:
    await site.churn("aaa", 30)
    await site.churn("zzz", 10, first=30)
    worker = await site.start()
    site.free = 0
    for site.seconds_ahead in (0, 31):
        await site.run(worker, elsewhere="aaa")
    assert site.free > 1
    assert 3 in await site.list_trash()


def test_step_of_another_node_is_awaited_although_new_deletions_hide_it() -> None:
    before = TrashTotal(bucket="a", created=1, entries=9, size=GIB, block_bytes=GIB, meta_bytes=0, oldest=0)
    dropped = estimate_dropped_bytes([before], [replace(before, oldest=stamp_from_unix_ms(DAY_MS))], 8 * DAY_MS)
    assert dropped == GIB // 8
    headroom, space = Headroom(), DiskSpace(room=GIB, used=GIB, wanted=GIB, weight=GIB, released=0)
    assert not headroom.plan_step(space, 0)
    short = replace(space, room=0, dropped=dropped, is_settled=False)
    assert not headroom.plan_step(short, 1)
    assert headroom.plan_step(replace(short, released=dropped), 2)


def test_wait_for_a_stalled_collection_is_bounded() -> None:
    headroom = Headroom()
    space = DiskSpace(room=0, used=GIB, wanted=GIB, weight=GIB, released=0, is_settled=False)
    for now in range(0, 10_000, 500):
        step = headroom.plan_step(space, now)
        assert step
        headroom.begin_step(space, step, now, {("aaa", 1)})


async def test_quota_of_a_namesake_does_not_condemn_a_deleted_bucket(site: Site) -> None:
    service, meta = site.node.service, site.node.meta
    await site.churn("aaa", 4)
    await service.delete_bucket(ADMIN, "aaa", deadline=soon())
    await service.create_bucket(ADMIN, "aaa", deadline=soon())
    await meta.control(SetQuota(holder=Holder.BUCKET, name="aaa", quota=Quota(bytes=SIZE)), deadline=soon())
    await site.churn("zzz", 20)
    worker = await site.start()
    site.free = 1
    await site.run(worker)
    assert site.free > 1
    assert [total.entries for total in await Trash(meta, CLOCK).totals("aaa")] == [4]


async def test_owner_who_churns_gives_way_although_each_of_its_buckets_holds_less(site: Site) -> None:
    await site.churn("aaa", 8)
    await site.node.meta.control(CreateUser(name="busy"), deadline=soon())
    for number in range(6):
        await site.node.service.create_bucket(replace(ADMIN, user="busy"), f"busy{number}", deadline=soon())
        await site.churn(f"busy{number}", 5)
    worker = await site.start()
    site.free = 1
    await site.run(worker)
    assert site.free > 5
    assert await site.list_trash() == list(range(8))


async def test_trash_beyond_a_quota_gives_way_before_a_larger_accident(site: Site) -> None:
    await site.churn("aaa", 20)
    await site.node.meta.control(
        SetQuota(holder=Holder.BUCKET, name="zzz", quota=Quota(bytes=2 * SIZE)), deadline=soon()
    )
    await site.churn("zzz", 10, first=20)
    worker = await site.start()
    site.free = 1
    await site.run(worker)
    assert site.free > 3
    assert await site.list_trash() == [*range(20), *range(19 + site.free, 30)]


async def test_entries_without_blocks_stay_when_a_device_is_full(site: Site) -> None:
    await site.put(0)
    await site.delete(0)
    await site.churn("zzz", 20, first=1)
    worker = await site.start()
    for _ in range(4):
        site.free = 0
        await site.run(worker)
    kept = await site.list_trash()
    assert kept[0] == 0
    assert kept[1] > 5


async def test_bundles_are_rewritten_so_that_dropped_files_free_their_space(site: Site) -> None:
    await site.node.service.create_bucket(ADMIN, "bkt", deadline=soon())
    keys = [f"{number:02}" for number in range(30)]
    await together(site.node, *keys)
    for key in keys[::3]:
        await site.node.service.delete(ADMIN, "bkt", key, deadline=soon())
    site.used = held = site.count_held()
    worker = await site.start()
    site.free = 0
    await site.run(worker)
    (total,) = await Trash(site.node.meta, CLOCK).totals("bkt")
    assert held - site.count_held() >= 10 - total.entries > 0
    assert await read(site.node, "01") == body("01")


@pytest.mark.parametrize("zeros_first", [True, False])
async def test_compressed_entry_weighs_what_all_its_blocks_store(site: Site, zeros_first: bool) -> None:
    await site.node.service.create_bucket(ADMIN, "bkt", deadline=soon())
    await compress(site.node, 1)
    halves = [bytes(4 * MIB), os.urandom(4 * MIB)]
    image = BytesBody(b"".join(halves if zeros_first else halves[::-1]))
    await site.node.service.put(ADMIN, "bkt", "0", image, headers=ObjectHeaders(), deadline=soon())
    await site.delete(0, "bkt")
    (total,) = await Trash(site.node.meta, CLOCK).totals("bkt")
    assert total.block_bytes == pytest.approx(4 * MIB, rel=0.01)


async def test_entries_that_weigh_nothing_count_with_what_their_bucket_stores(site: Site) -> None:
    await site.put(0, SIZE)
    await site.node.service.copy(ADMIN, CopySource(bucket="aaa", key="0"), "aaa", "1", deadline=soon())
    await site.delete(0)
    await site.delete(1)
    await Trash(site.node.meta, CLOCK).purge(DropTrash(bucket="aaa", prefix="1"))  # it carried the weight of both
    site.used = 1
    await site.start()
    site.disks.devices.set_trash_bytes.assert_awaited_with(DEVICE, pytest.approx(SIZE, rel=0.01))


@pytest.mark.parametrize("frees_pages", [True, False])
async def test_inline_entries_give_way_while_that_frees_pages(site: Site, frees_pages: bool) -> None:
    if not frees_pages:
        site.databases = Mock(
            meter=site.databases.meter, **{"readers.return_value.run_in_transaction.return_value": GIB}
        )
    for key in range(150):
        await site.put(key, 15 * KIB)
    await asyncio.gather(*map(site.delete, range(150)))
    worker = await site.start()
    site.metadata.free = disk_reserve_bytes(site.metadata.total)
    rows = site.metadata.trash
    for _ in range(20):
        await settle(worker)
        if frees_pages:
            site.metadata.reusable = rows - (await Trash(site.node.meta, CLOCK).totals(""))[0].meta_bytes
    assert len(await site.list_trash()) in (range(70, 111) if frees_pages else range(135, 150))


@pytest.mark.parametrize("free_mib", [0, 100, 129, 200])
async def test_few_rows_stay_when_another_program_fills_the_metadata_disk(site: Site, free_mib: int) -> None:
    await site.fill_trash()
    worker = await site.start()
    site.metadata.free = free_mib * MIB
    await site.run(worker)
    assert await site.list_trash() == list(range(20))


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
    site.free = 0
    for site.seconds_ahead in (0, 100, 200):  # the device gains nothing
        await settle(worker)
    with pytest.raises(NoSpace):
        await waiter.retry(AsyncMock(), refusal, soon())


async def delete_buckets(site: Site, names: Sequence[str], *, size: int = SIZE, document_bytes: int = 0) -> None:
    """Has the user `tests` create, fill and delete each bucket, one after the other."""
    service, meta = site.node.service, site.node.meta
    await meta.control(CreateUser(name="tests"), deadline=soon())
    for name in names:
        await service.create_bucket(replace(ADMIN, user="tests"), name, deadline=soon())
        if document_bytes:
            await meta.set_bucket_document(name, "a", bytes(document_bytes), fenced=False, deadline=soon())
        await site.put(0, size, name)
        await site.delete(0, name)
        await service.delete_bucket(ADMIN, name, deadline=soon())
        site.used += size // SIZE


async def list_trashed_buckets(site: Site) -> list[str]:
    return [total.bucket for total in await Trash(site.node.meta, CLOCK).totals("")]


@pytest.fixture
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("meta.core.shard.trash.read", "meta.trash.client", "features.trash.survey"):
        monkeypatch.setattr(f"dwd.{module}.QUERY_PAGE_MAX", 2)
    monkeypatch.setattr(survey, "NAMED_MAX", 1)
    monkeypatch.setattr(table, "PAGE_MAX", 2)
    monkeypatch.setattr(table, "RECORDS_MAX", 8)
    monkeypatch.setattr(expiry, "BUCKETS_A_BATCH", 3)


@pytest.mark.usefixtures("small_pages")
async def test_deleted_buckets_give_way_only_for_room_and_each_is_reported(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(losses, "FOLLOWED_MAX", 1)
    meta, names = site.node.meta, [f"a-test{number:02}" for number in range(20)]
    await site.put(0, SIZE - 1), await site.delete(0)
    await site.node.service.delete_bucket(ADMIN, "aaa", deadline=soon())
    await site.churn("zzz", 3)
    await delete_buckets(site, names)
    worker = await site.start()
    await site.run(worker)
    assert await list_trashed_buckets(site) == [*names, "aaa", "zzz"]
    assert len(worker._survey.list_totals()) == 4  # the largest deleted one, one for each owner, and zzz
    site.free, site.seconds_ahead = 1, 100
    await site.run(worker)
    left = await list_trashed_buckets(site)
    gone = [name for name in names if name not in left]
    assert (gone, left[-2:], await Trash(meta, CLOCK).totals("zzz")) == (names[: len(gone)], ["aaa", "zzz"], [ANY])
    assert 5 <= len(gone) <= 15
    events = meta.view.events(ListEvents(kinds=("bucket.trash_evicted",))).events
    assert sorted(event.about for event in events) == [(subjects.bucket(name),) for name in gone]


@pytest.mark.slow
@pytest.mark.usefixtures("small_pages")
async def test_large_settings_of_deleted_buckets_give_way_on_the_metadata_disk(site: Site) -> None:
    await site.fill_trash(2 * KIB)
    await delete_buckets(site, [f"test{number:02}" for number in range(20)], size=1, document_bytes=100 * KIB)
    worker = await site.start()
    site.metadata.free = disk_reserve_bytes(site.metadata.total)
    for _ in range(20):
        await settle(worker)
    left = len(await list_trashed_buckets(site)) - len(BUCKETS)
    assert (await site.list_trash(), site.node.meta.view.count_records(buckets.KIND)) == (list(range(20)), left)
    assert left <= 15


@pytest.mark.usefixtures("small_pages")
async def test_deleted_buckets_are_listed_and_expire_a_page_at_a_time(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(api, "PAGE_ENTRIES", 3)
    meta, names = site.node.meta, ["abc", *["abc-d"] * 5, "abcd", "zzy", "zzy.a"]
    await delete_buckets(site, names, size=1)
    context = SimpleNamespace(meta=meta, clock=CLOCK, deadline=soon)
    listed, after = [], "a b"
    while after:
        page = await api.TrashServicer(context).ListTrashBuckets(ListTrashBucketsRequest(after=after), None)
        listed, after = [*listed, *(info.bucket for info in page.buckets if info.deleted_unix_ms)], page.next_after
    assert listed == names
    assert len(await Trash(meta, CLOCK).totals("abc-d")) == 5
    for days, records in ((6, len(names)), (8, 0)):
        clock = SimpleNamespace(monotonic=CLOCK.monotonic, unix_ms=lambda days=days: CLOCK.unix_ms() + days * DAY_MS)
        await expiry.TrashExpiry(meta, clock).expire(list(meta.shards()))
        assert len(await list_trashed_buckets(site)) == meta.view.count_records(buckets.KIND) == records


async def test_blocks_of_many_deleted_namesakes_are_told_from_those_of_the_present_bucket(site, monkeypatch) -> None:
    monkeypatch.setattr(buckets, "PAGE_ROWS_MIN", 2)
    monkeypatch.setattr(buckets, "from_json", decode := Mock(wraps=buckets.from_json))
    view, before = site.node.meta.view, stamp_from_unix_ms(CLOCK.unix_ms())
    await delete_buckets(site, ["tests"] * 3, size=1)
    await site.node.service.create_bucket(ADMIN, "tests", deadline=soon())
    for written, is_deleted in ((before, True), (stamp_from_unix_ms(CLOCK.unix_ms() + 1_000), False)):
        assert buckets.is_block_of_deleted_bucket(view, "tests", written.to_bytes(8) + bytes(8)) is is_deleted
    assert decode.call_count == 2  # one record for each block


async def test_deleted_namesakes_are_not_decoded_again_for_each_block(site, monkeypatch) -> None:
    view, block = site.node.meta.view, stamp_from_unix_ms(CLOCK.unix_ms()).to_bytes(8) + bytes(8)
    await delete_buckets(site, ["tests"] * 3, size=1)
    monkeypatch.setattr(buckets, "from_json", decode := Mock(wraps=buckets.from_json))
    assert all(buckets.is_block_of_deleted_bucket(view, "tests", block) for _ in range(5))
    assert decode.call_count == 3


async def test_deleted_namesakes_are_read_with_pauses(site: Site, monkeypatch) -> None:
    await delete_buckets(site, ["tests", "tests-a", "tests", "tests"], size=1)
    monkeypatch.setattr(table, "PAGE_MAX", 1)
    asyncio.get_running_loop().call_soon(other_task := Mock())
    deleted = await buckets.list_deleted_buckets(site.node.meta.view, "tests")
    other_task.assert_called_once()
    totals = await Trash(site.node.meta, CLOCK).totals("tests")
    assert [bucket.created for bucket in deleted] == [total.created for total in reversed(totals)]


@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize("commits", [False, True])
async def test_failed_drop_of_a_folded_bucket_is_reported_only_if_it_happened(site: Site, monkeypatch, commits) -> None:
    meta, names = site.node.meta, [f"a-test{number}" for number in range(8)]
    await delete_buckets(site, names)
    worker, propose, counter = await site.start(), meta.shard, watch_counter(monkeypatch, Loss.EVICTED)

    async def fail(group, command, **options):
        if commits:
            await propose(group, command, **options)
        raise OutcomeUnknown("test.lost", "no answer")

    monkeypatch.setattr(meta, "shard", attempt := AsyncMock(side_effect=fail))
    site.free = 0
    await settle(worker)
    site.free, site.seconds_ahead = 1_000, 11
    await settle(worker)
    gone = set(names).difference(await list_trashed_buckets(site))
    assert (attempt.called, bool(gone)) == (True, commits)
    assert {call.kwargs["bucket"] for call in counter.add.mock_calls} == gone


@pytest.mark.usefixtures("small_pages")
async def test_pages_of_namesakes_mislead_nobody_in_a_cluster_with_release_1_5(site: Site, monkeypatch) -> None:
    """It pages by names, ignores `after` for one name, and forgets a deleted bucket that has no total."""
    meta, read_group = site.node.meta, site.node.meta.read_group
    await delete_buckets(site, ["tests"] * 3, size=1)
    monkeypatch.setattr(trash_read, "has_version", lambda *_: False)
    answer = await read_group(meta.holders("tests")[0], GetTrashTotals(bucket="tests"), deadline=soon())
    assert (len(answer.buckets), answer.more) == (3, False)
    monkeypatch.setattr(meta, "read_group", AsyncMock(side_effect=[answer] * 2))
    assert await Trash(meta, CLOCK).totals("tests") == list(answer.buckets)


async def test_expiry_pauses_for_the_records_of_other_shards_too(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(expiry, "PAUSE_SECONDS_PER_BUCKET", 100)
    context, meta = site.build_context(), site.node.meta
    await delete_buckets(site, ["a-test"], size=1)
    expirer, led = expiry.TrashExpiry(meta, context.clock), list(meta.holders("zzz"))
    await expirer.expire(led)
    await site.put(0, bucket="zzz")
    site.seconds_ahead = 50
    monkeypatch.setattr(meta, "read_group", AsyncMock(side_effect=AssertionError))
    await expirer.expire(led)


async def test_key_of_an_emptied_bucket_is_forgotten_although_another_shard_has_failed(site: Site, monkeypatch) -> None:
    meta, read_group = site.node.meta, site.node.meta.read_group
    await delete_buckets(site, ["a-test"], size=1)
    await meta.shard(meta.holders("a-test")[0], DropTrash(bucket="a-test"), deadline=soon())

    async def fail_last(group, query, **options):
        if group in meta.holders("zzz"):
            raise Unavailable("test.down", "no leader")
        return await read_group(group, query, **options)

    expirer = expiry.TrashExpiry(meta, CLOCK)
    with monkeypatch.context() as patch:
        patch.setattr(meta, "read_group", fail_last)
        with pytest.raises(Unavailable):
            await expirer.expire(list(meta.shards()))
    await expirer.expire(list(meta.shards()))
    assert meta.view.count_records(buckets.KIND) == 0


@pytest.mark.usefixtures("small_pages")
async def test_survey_keeps_no_old_figures_of_a_shard_across_a_split(site: Site, monkeypatch) -> None:
    meta, surveyed = site.node.meta, survey.Survey(site.build_context())
    await delete_buckets(site, [f"a-test{number}" for number in range(4)], size=1)
    with monkeypatch.context() as patch:
        patch.setattr(meta, "shards", Mock(return_value=meta.shards()[:1]))
        await surveyed.refresh(remote_seconds=0)
    await Trash(meta, CLOCK).purge(DropTrash(bucket="a-test0"))  # as if it had moved to the new shard
    await surveyed.refresh(remote_seconds=0, seconds_per_page=100)
    assert sum(total.entries for total in surveyed.list_totals()) == 3


def test_status_counts_as_free_only_what_clients_can_write() -> None:
    info = pb.DeviceInfo(id="1", free_bytes=30, reserve_bytes=20, dead_bytes=5)
    assert protection._divide_free_space({DEVICE: info}) == {DEVICE: 15}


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


@pytest.mark.parametrize("kind", ["plain", "versioned", "removed", "first entry dropped"])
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
    if kind == "first entry dropped":
        await Trash(site.node.meta, CLOCK).purge(DropTrash(bucket="aaa"))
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
    earliest_ms = 0 if kind == "first entry dropped" else uploaded_ms
    assert earliest_ms < parse_time(labels["since"], CLOCK.unix_ms()) < first_deleted_ms
    if kind == "removed":
        await service.create_bucket(ADMIN, "aaa", deadline=soon())
    await asyncio.gather(*map(site.put, range(24)))
    await settle(worker)
    await alerts.resolves("BucketEmptied")


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_alert_names_a_time_before_deletions_that_it_did_not_read(
    site: Site, monkeypatch: pytest.MonkeyPatch, versioning: Versioning
) -> None:
    monkeypatch.setattr(emptied_worker, "LISTED_MAX", 20)
    monkeypatch.setattr("dwd.features.trash.core.emptying.IN_FLIGHT_MS", 0)
    monkeypatch.setattr("dwd.objects.restore_plan.PAGE_STEPS", 2)
    monkeypatch.setattr("dwd.objects.restore_plan.PREVIEW_STEPS", 2)
    worker = await site.start(emptied_worker)
    if versioning is Versioning.ENABLED:
        await site.node.service.set_versioning(ADMIN, "aaa", versioning, deadline=soon())
    await asyncio.gather(*map(site.put, range(32)))
    uploaded_ms = CLOCK.unix_ms()
    for _ in range(2):
        await pass_millisecond()
        await settle(worker)
    await pass_millisecond()
    await pass_millisecond()
    began_ms = CLOCK.unix_ms()
    for number in sorted(range(32), key=str, reverse=True):
        await site.delete(number)
        await pass_millisecond()
        await settle(worker)
    ((_, labels),) = worker.read_gauge()
    assert uploaded_ms < parse_time(labels["since"], CLOCK.unix_ms()) < began_ms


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


async def test_new_leader_reports_an_emptying_that_it_saw_as_a_follower(
    site: Site, alerts: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    worker = await site.start(emptied_worker)
    with monkeypatch.context() as patch:
        patch.setattr(site.node.meta, "leads", lambda _group: False)
        await asyncio.gather(*map(site.put, range(24)))
        await settle(worker)
        await asyncio.gather(*map(site.delete, range(24)))
        await settle(worker)
    await alerts.is_quiet("BucketEmptied")
    await settle(worker)
    await alerts.fires("BucketEmptied")
