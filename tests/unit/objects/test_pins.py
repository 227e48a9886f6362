"""A download that began ends whole, and its blocks are collected afterwards."""

from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from dwd.base.errors import Busy, DeadlineExceeded, DwError, Unavailable
from dwd.base.ids import Stamp
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.members import read_member
from dwd.blocks.pins import registry
from dwd.blocks.pins.block_list import BlockList
from dwd.blocks.pins.guard import PinGuard
from dwd.blocks.pins.messages import PinAnswer, PinQuery
from dwd.cluster.decommission import device_retire
from dwd.cluster.decommission.downloads import wait_for_downloads
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.shard.commands import Expired, ExpireVersions
from dwd.meta.workers.upkeep import UpkeepWorker
from dwd.objects import read
from dwd.objects.bulk_delete.erasure import wait_for_collector
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.memory_budgets import NARROW_BYTES, DownloadBudget
from dwd.objects.values import CompletedPart, ObjectHeaders
from dwd.runtime.files import Buffer
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.rest import rest
from tests.support.fakes.tier_node import ADMIN, TierNode, finish, tier_node
from tests.support.objects.bodies import BytesBody, Pieces, pattern

DATA = pattern(max(4 * NARROW_BYTES, 600_000))
KEY = (ADMIN, "bkt", "k")

pytestmark = pytest.mark.usefixtures("no_trash")


class Site:
    """A node whose collector respects pins."""

    def __init__(self, tiered: TierNode) -> None:
        self.tiered, self.service, self.meta = tiered, tiered.service, tiered.node.meta
        self.pins, self.clock, self.is_full = tiered.node.context.pins, ManualClock(), False
        self.clock.set_unix_ms(CLOCK.unix_ms())
        tiered.gc._pins = guard = PinGuard(self._ask, self.clock)
        self._upkeep = UpkeepWorker(client=self.meta, clock=CLOCK, may_drain=guard.may_remove_block_lists)

    async def _ask(self, query: PinQuery) -> PinAnswer:
        full = tuple(self.tiered.cluster.topology.views) if self.is_full else ()
        return PinAnswer(full_devices=full) if query.checks_space else await self.pins.report_pins(query)

    async def put(self, storage_class: str = "") -> None:
        headers = ObjectHeaders(storage_class=storage_class)
        await self.service.put(*KEY, BytesBody(DATA), headers=headers, deadline=soon())

    async def begin(self) -> tuple[Buffer, AsyncGenerator[Buffer]]:
        chunks = (await self.service.open(*KEY, deadline=soon())).chunks()
        return await anext(chunks), chunks

    async def collect(self) -> int:
        """Returns how many blocks remain as garbage."""
        await finish(self._upkeep)
        await self.tiered.settle()
        return (await self.meta.counts(self.meta.shards()[0], deadline=soon())).gc_waiting


async def complete(first: Buffer, chunks: AsyncGenerator[Buffer]) -> bytes:
    return b"".join([first, *[piece async for piece in chunks]])


async def upload_three_blocks(site: Site) -> Pieces:
    service, body = site.service, Pieces(3)
    upload = (await service.create_upload(*KEY, headers=ObjectHeaders(), checksum_kind=None, deadline=soon())).upload_id
    part = await service.put_part(*KEY, upload, 1, body, deadline=soon())
    await service.complete_upload(*KEY, upload, (CompletedPart(number=1, etag=part.etag),), deadline=soon())
    return body


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(DownloadBudget, "span_bytes", lambda _: NARROW_BYTES)
    async with tier_node(tmp_path) as tiered:
        yield Site(tiered)


async def test_only_the_version_being_read_is_kept_when_a_key_is_overwritten(site: Site) -> None:
    await site.put()
    download, (_, abandoned) = await site.begin(), await site.begin()
    await site.put()
    await site.put()
    site.clock.advance(12 * 3600)
    assert await site.collect() == 1
    assert await complete(*download) == DATA
    assert await site.collect() == 1
    await abandoned.aclose()
    assert await site.collect() == 0


async def test_small_range_keeps_its_block_while_it_is_being_fetched(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def overwrite_and_read(*arguments: Any, **keywords: Any) -> list[memoryview]:
        await site.put()
        site.clock.advance(3600)
        assert await site.collect() == 1
        return await read_member(*arguments, **keywords)

    await site.put()
    monkeypatch.setattr(read, "read_member", overwrite_and_read)
    reader = await site.service.open(*KEY, wanted=RangeRequest(first=5, last=60_004), deadline=soon())
    assert await complete(b"", reader.chunks()) == DATA[5:60_005]
    assert await site.collect() == 0


@pytest.mark.slow
async def test_downloads_end_whole_when_the_object_is_tiered_and_its_bucket_deleted(site: Site) -> None:
    await site.put("GLACIER")
    from_devices = await site.begin()
    await site.collect()
    from_tier = await site.begin()
    await site.service.delete(*KEY, deadline=soon())
    await site.service.delete_bucket(ADMIN, "bkt", deadline=soon())
    assert await site.collect() == 2
    assert await complete(*from_devices) == await complete(*from_tier) == DATA
    assert await site.collect() == 0
    assert not await site.tiered.keys_there()


@pytest.mark.slow
async def test_downloads_share_a_paged_list_that_outlasts_the_object(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read, "BLOCKS_PER_LOOK", 1)
    monkeypatch.setattr(registry, "LOAD_WAIT_SECONDS", 60.0)
    service, body = site.service, await upload_three_blocks(site)
    (_, abandoned), download = await site.begin(), await site.begin()
    assert len({pin.rest for pin in site.pins.active}) == 1
    await abandoned.aclose()
    await service.delete(*KEY, deadline=soon())
    assert await site.collect() == 3
    assert await complete(*download) == body.data
    assert await site.collect() == 0
    assert not site.pins._lists


@pytest.mark.slow
@pytest.mark.parametrize("reason", ["time limit", "device nearly full"])
async def test_cut_download_is_logged(site: Site, reason: str) -> None:
    await site.put()
    download = await site.begin()
    await site.put()
    site.is_full = reason == "device nearly full"
    site.clock.advance(0 if site.is_full else 13 * 3600)
    with capture_logs() as lines:
        assert await site.collect() == 0
    assert reason in [line.get("reason") for line in lines]
    with pytest.raises(DwError):
        await complete(*download)


@pytest.mark.slow
async def test_disposal_cuts_only_the_downloads_of_its_bucket(site: Site) -> None:
    await site.put()
    _, chunks = await site.begin()
    await site.put()

    async def collect(_seconds: float) -> None:
        assert await site.collect() == 0

    job: Any = AsyncMock(wait=collect, shard=AsyncMock(return_value=Mock(stamp=Stamp((1 << 63) - 2))))
    listing: Any = Mock(meta=site.meta, soon=soon)
    listing.spec = Mock(bucket="bkt")
    await wait_for_collector(job, listing, ["other"], site.pins.report_pins)
    assert await site.collect() == 1
    with capture_logs() as lines:
        await wait_for_collector(job, listing, ["bkt"], site.pins.report_pins)
    assert await site.collect() == 0
    assert "disposal" in [line.get("reason") for line in lines]
    await chunks.aclose()


@pytest.mark.slow
async def test_drain_waits_only_for_garbage_that_is_being_read(site: Site) -> None:
    await site.put()
    download = await site.begin()
    await site.put()

    async def end_download(_seconds: float) -> None:
        assert await complete(*download) == DATA

    job, topology = AsyncMock(wait=AsyncMock(side_effect=end_download)), site.tiered.gc._topology
    survey = Mock(meta=site.meta, topology=topology, clock=CLOCK, ask_pins=site.pins.report_pins)
    await wait_for_downloads(job, survey, tuple(topology.devices()))
    assert job.wait.await_count == 1


@pytest.mark.slow
async def test_download_ends_whole_when_its_object_expires(site: Site) -> None:
    await site.put()
    download, opened = await site.begin(), await site.service.open(*KEY, deadline=soon())
    bucket, expired = (
        site.meta.view.bucket("bkt"),
        Expired(key="k", version=opened.version, seen=opened.changed_index, newer=0),
    )
    assert bucket is not None
    command = ExpireVersions(bucket="bkt", bucket_epoch=bucket.epoch, versioning=bucket.versioning, versions=(expired,))
    await site.meta.shard(site.meta.shards()[0], command, deadline=soon())
    assert await site.collect() == 1
    assert await complete(*download) == DATA


@pytest.mark.slow
async def test_rest_download_ends_whole_after_a_delete(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    fetch, kept = read.Reader._fetch, list[int]()

    async def delete_and_fetch(reader: read.Reader, span: Any) -> list[Buffer]:
        if span.position + span.length == len(DATA):
            await site.service.delete(ADMIN, "photos", "k", deadline=soon())
            kept.append(await site.collect())
        return await fetch(reader, span)

    monkeypatch.setattr(read.Reader, "_fetch", delete_and_fetch)
    await site.meta.control(CreateUser(name="ann"), deadline=soon())
    async with rest(objects=site.service) as api:
        assert (await api.call("PUT", "/api/v1/blobs/photos")).status == 201
        await api.call("PUT", "/api/v1/blobs/photos/k", DATA)
        assert (await api.call("GET", "/api/v1/blobs/photos/k")).body == DATA
    assert (kept, await site.collect()) == ([1], 0)


@pytest.mark.slow
async def test_garbage_stays_for_a_silent_node_until_a_device_fills(site: Site) -> None:
    await site.put()
    await site.put()
    site.pins.workers.add(AsyncMock(side_effect=Unavailable("rpc.unavailable", "no connection")))
    assert await site.collect() == 1
    site.is_full = True
    site.clock.advance(10)
    assert await site.collect() == 0


@pytest.mark.slow
@pytest.mark.parametrize("is_merging", [False, True])
async def test_admitted_download_gets_its_whole_list_and_a_further_one_is_refused(
    site: Site, monkeypatch: pytest.MonkeyPatch, *, is_merging: bool
) -> None:
    monkeypatch.setattr(read, "BLOCKS_PER_LOOK", 1)
    monkeypatch.setattr(registry, "LOAD_WAIT_SECONDS", 60.0)
    monkeypatch.setattr(registry, "LIST_BYTES_MAX", 1)
    if is_merging:
        monkeypatch.setattr(BlockList, "is_in_merge", lambda _: True)
        site._upkeep._may_drain = None
    body, download = await upload_three_blocks(site), await site.begin()
    await upload_three_blocks(site)
    with pytest.raises(Busy, match="too many huge downloads"):
        await site.begin()
    assert await site.collect() == 3
    assert await complete(*download) == body.data
    assert await complete(*await site.begin()) == body.data


@pytest.mark.slow
async def test_retirement_waits_for_downloads_and_by_force_only_if_it_would_cut_them(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.put()
    download = await site.begin()
    await site.put()
    job, topology = AsyncMock(wait=AsyncMock(side_effect=TimeoutError)), site.tiered.gc._topology
    survey = Mock(meta=site.meta, topology=topology, clock=CLOCK, ask_pins=site.pins.report_pins)
    (pin,) = site.pins.active
    devices = tuple(locate_fragments(topology, pin._extents[0].owned.stored).values())
    await wait_for_downloads(job, survey, devices[:1], forced=True)
    with pytest.raises(TimeoutError):
        await wait_for_downloads(job, survey, devices, forced=True)
    monkeypatch.setattr(device_retire, "decode_device", lambda _: (devices[0], "disk"))
    monkeypatch.setattr(device_retire, "is_forced", lambda _: False)
    with pytest.raises(TimeoutError):
        await device_retire.DeviceRetireKind(survey).run(job)
    assert not job.control.called
    assert await complete(*download) == DATA


@pytest.mark.slow
async def test_only_a_download_that_began_outlasts_timeouts(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def time_out(*arguments: Any, **options: Any) -> list[memoryview]:
        if failures:
            raise failures.pop()
        return await read_member(*arguments, **options)

    await site.put()
    failures = [DeadlineExceeded("rpc.deadline", "cut off")]
    monkeypatch.setattr(read, "read_member", time_out)
    monkeypatch.setattr(read, "AGAIN_SECONDS_MAX", 0.0)
    with pytest.raises(Unavailable):
        await site.begin()
    download = await site.begin()
    failures += [DeadlineExceeded("rpc.deadline", "cut off")] * 3
    assert await complete(*download) == DATA
    assert not failures
