"""Compaction of a volume with damaged fragments destroys no byte that could still be read."""

import os
from itertools import count

import pytest

from dwd.base.errors import Corrupt
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volume_workers import CompactionWorker
from dwd.blocks.devices.volumes import compaction
from dwd.blocks.devices.volumes.compaction import compact
from dwd.blocks.devices.volumes.fragment import PAGE_BYTES
from dwd.blocks.devices.volumes.index import IndexDamaged
from dwd.runtime.worker import Progress
from tests.support.blocks.faulty_device import rig
from tests.support.blocks.fragments import fragment, key

DATA = os.urandom(3 * PAGE_BYTES)


class Site:
    """A device with sparse volumes. Only fragments 1 and 2, both in volume 1, and the last one are live."""

    def __init__(self, made, device):
        self.made, self.device, self.files, self.bad = made, device, made.files, []
        self.path, local = device.volumes.policy.path(1), LocalFragments(made.clock)
        local.add(device)
        self.worker = CompactionWorker(local, lambda _device, found, _cause: self.bad.append(found))

    async def fill(self):
        for number in range(1, 21):
            await self.device.put([fragment(self.device, number, DATA)])
        await self.device.delete([key(number) for number in range(3, 20)])
        self.place = self.device.volumes.find_place(key(1))

    async def settle(self):
        for _ in range(100):
            if await self.worker.work() is Progress.IDLE:
                return
        pytest.fail("compaction does not end")

    async def read(self, number, offset=0, length=None):
        return bytes((await self.device.get(key(number), offset, length or len(DATA))).content)

    def read_stored(self):
        place = self.device.volumes.find_place(key(1))
        return self.device.volumes.policy.path(place.segment).read_bytes()[place.offset : place.end]

    def flip(self, offset):
        content = bytearray(self.path.read_bytes())
        content[offset] ^= 1
        self.path.write_bytes(content)

    def garble_reads(self, monkeypatch):
        """Makes every read of fragment 1 return another wrong byte."""
        masks, offset = count(), self.place.end - 1

        class Flips:
            def items(self):
                return [(offset, 1 + next(masks) % 255)]

        monkeypatch.setitem(self.files.read_flips, self.path, Flips())

    def fail_reads(self, monkeypatch):
        monkeypatch.setitem(self.files.failing_ranges, self.path, (self.place.end - 1, self.place.end))


@pytest.fixture
async def site(tmp_path):
    async with rig(tmp_path) as (made, device):
        site = Site(made, device)
        await site.fill()
        yield site


@pytest.mark.parametrize("damage", ["page", "header"])
async def test_damaged_fragment_is_carried_over_unchanged_and_reported(site, damage):
    site.flip(site.place.end - 1 if damage == "page" else site.place.offset + 30)
    stored = site.read_stored()
    for _ in range(2):
        segment, site.bad = site.device.volumes.find_place(key(1)).segment, []
        await site.device.volumes.seal()
        await compact(site.device.volumes, segment, lambda found, _cause: site.bad.append(found))
        assert not site.device.volumes.policy.path(segment).exists()
        assert (site.bad, site.read_stored()) == ([key(1)], stored)
    with pytest.raises(Corrupt):
        await site.read(1)
    if damage == "page":
        assert await site.read(1, 0, 2 * PAGE_BYTES) == DATA[: 2 * PAGE_BYTES]
    await site.device.close()
    again = await site.made.open()
    assert (again.lost_places, len(await again.held([key(1).block], verify=False))) == (0, 1)
    await again.close()


async def test_truncated_fragment_keeps_its_first_pages(site):
    os.truncate(site.path, site.place.end - 100)
    await compact(site.device.volumes, 1, lambda found, _cause: site.bad.append(found))
    assert (site.bad, site.path.exists()) == ([key(1), key(2)], False)
    assert await site.read(1, 0, 2 * PAGE_BYTES) == DATA[: 2 * PAGE_BYTES]
    assert not await site.device.held([key(2).block], verify=False)


@pytest.mark.parametrize("fault", [Site.garble_reads, Site.fail_reads])
@pytest.mark.parametrize("end", ["fault passes", "repair"])
async def test_volume_is_kept_while_a_fragment_cannot_be_read_reliably(site, monkeypatch, fault, end):
    fault(site, monkeypatch)
    await site.settle()
    assert (site.bad, site.path.exists(), await site.read(2)) == ([key(1)], True, DATA)
    assert not site.device.volumes.policy.path(2).exists(), "the other volumes are compacted meanwhile"
    if end == "repair":
        await site.device.put([fragment(site.device, 1, DATA)])
        await site.device.volumes.flush()
    else:
        monkeypatch.undo()
        site.made.clock.advance(3600)
    await site.settle()
    assert (site.path.exists(), await site.read(1)) == (False, DATA)


async def test_wrong_index_row_does_not_cost_the_fragment(site):
    volumes = site.device.volumes
    await volumes.flush()
    volumes.index.flush([(key(1), volumes.find_place(key(2)))], None)
    with pytest.raises(IndexDamaged):
        await compact(volumes, 1)
    assert site.path.exists()


async def test_damaged_copy_does_not_outlive_a_repair_that_lands_during_compaction(site, monkeypatch):
    site.flip(site.place.end - 1)
    append = compaction._append

    async def repair_first(volumes, piece):
        if piece.bad:
            await site.device.put([fragment(site.device, 1, DATA)])
        await append(volumes, piece)

    monkeypatch.setattr(compaction, "_append", repair_first)
    await compact(site.device.volumes, 1)
    await site.device.close()
    for path in site.device.path.glob("index.sqlite*"):
        path.unlink()
    reopened = await site.made.open()
    try:
        assert [held.sound for held in await reopened.held([key(1).block], verify=True)] == [True]
    finally:
        await reopened.close()
