"""A device whose disk fails, fills, is remounted or taken away: what it still does, and that it loses nothing."""

import asyncio
import contextlib
import os
import shutil
import sqlite3
from pathlib import Path

import pytest

from dwd.base.errors import Busy, Conflict, Corrupt, DwError, NoSpace, NotFound, StorageFailed, Unavailable
from dwd.base.units import MIB
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.marker import MARKER, format_device
from dwd.blocks.devices.volumes.compaction import compact
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.index import IndexDamaged
from dwd.runtime.journal.writer import QUEUE_BYTES_MAX
from tests.support.blocks.faulty_device import rig
from tests.support.blocks.fragments import fragment, key
from tests.support.fakes.memory_blocks import CLUSTER, SeededRng
from tests.support.sampling import by_form

SMALL = os.urandom(70_000)


async def put(device: Device, *numbers: int, data: bytes = SMALL) -> None:
    await device.put([fragment(device, number, data) for number in numbers])


async def holds(device: Device, *numbers: int) -> bool:
    return all([bytes((await device.get(key(n), 0, 1 << 20)).content) == SMALL for n in numbers])


@pytest.mark.parametrize("failing", ["sync", "write"])
async def test_a_device_is_out_for_good_when_a_write_fails(tmp_path: Path, failing: str) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1)
        made.files.sync_fails, made.files.failing_writes = failing == "sync", int(failing == "write")
        with pytest.raises(StorageFailed):
            await put(device, 2)
        made.files.sync_fails = False
        assert device.state is DeviceState.FAILED
        assert made.failures
        for attempt in (put(device, 3), device.delete([key(1)]), device.get(key(1), 0, 1)):
            with pytest.raises(StorageFailed):
                await attempt
        assert not await device.may_return()
        with pytest.raises(Conflict):
            await device.reopen()
        await device.close()
        again = await made.open()
        assert await holds(again, 1)
        await again.close()


async def test_the_rest_is_served_when_a_sector_cannot_be_read(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1)
        await put(device, 2)
        place = device.volumes.find_place(key(1))
        assert place is not None
        volume = device.volumes.policy.path(place.segment)
        made.files.failing_ranges[volume] = (place.offset + 66_000, place.offset + 66_001)
        for _ in range(5):
            with pytest.raises(Corrupt):
                await device.get(key(1), 0, 1 << 20)
            assert len((await device.get(key(1), 0, 10)).content) == 10  # its first page lies elsewhere
        assert await holds(device, 2)
        assert (device.state, device.errors) == (DeviceState.OPEN, 5)


async def test_nothing_is_held_against_the_device_when_no_descriptor_is_left(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        for number in range(1, 20):
            await put(device, number)
        device.volumes.open_files.close()
        made.files.lacks_descriptors = True
        made.clock.advance(10)
        for number in range(1, 20):
            with pytest.raises(Busy):
                await device.get(key(number), 0, 1)
        for number in range(20, 60):  # through the end of a volume
            with contextlib.suppress(Busy):
                await put(device, number)
        await device.check()
        assert (await device.stats()).state is DeviceState.OPEN
        made.files.lacks_descriptors = False
        await put(device, 60)
        assert await holds(device, *range(1, 20), 60)
        assert (device.errors, made.failures) == (0, [])


async def test_reads_go_on_when_the_file_system_becomes_read_only(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1, 2)
        made.files.read_only = True
        with pytest.raises(StorageFailed):
            await put(device, 3)
        assert device.state is DeviceState.READ_ONLY
        assert await holds(device, 1, 2)
        with pytest.raises(StorageFailed):
            await device.delete([key(1)])
        assert not await device.may_return()
        made.files.read_only = False
        assert await device.may_return()
        await device.reopen()
        await put(device, 3)
        assert await holds(device, 1, 2, 3)
        assert device.state is DeviceState.OPEN


async def test_a_device_is_read_when_it_is_opened_on_a_read_only_file_system(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, opened):
        device = opened
        await put(device, 1, 2)
        await device.delete([key(2)])
        await device.close()
        made.files.read_only = True
        before = {p: p.read_bytes() for p in made.path.rglob("*") if p.is_file()}
        again = await made.open()
        assert again.state is DeviceState.READ_ONLY
        assert await holds(again, 1)
        assert [h.key for h in await again.held([key(1).block, key(2).block], verify=True)] == [key(1)]
        with pytest.raises(StorageFailed):
            await put(again, 3)
        await again.close()
        assert {p: p.read_bytes() for p in made.path.rglob("*") if p.is_file()} == before
        made.files.read_only = False
        device = await made.open()
        await put(device, 3)
        assert await holds(device, 1, 3)
        await device.close()


async def test_nothing_is_acknowledged_when_the_directory_was_removed(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1)
        shutil.rmtree(made.path)
        with pytest.raises(StorageFailed):
            await put(device, 2)
        assert device.state is DeviceState.FAILED
        assert not made.path.exists()


async def test_the_device_is_out_until_its_directory_is_back(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1)
        made.path.rename(tmp_path / "away")
        made.path.mkdir()  # as a mount point is without its disk
        made.clock.advance(10)
        await device.check()
        assert device.state is DeviceState.FAILED
        with pytest.raises(StorageFailed):
            await put(device, 2)
        assert list(made.path.iterdir()) == []
        assert not await device.may_return()
        made.path.rmdir()
        (tmp_path / "away").rename(made.path)
        assert await device.may_return()
        await device.reopen()
        await put(device, 2)
        assert await holds(device, 1, 2)


async def test_the_device_is_out_when_another_one_lies_in_its_place(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        (made.path / MARKER).unlink()
        made.path.rename(tmp_path / "away")
        format_device(made.files, made.path, CLUSTER, SeededRng(9))
        made.clock.advance(10)
        await device.check()
        assert device.state is DeviceState.FAILED
        assert not await device.may_return()


@pytest.mark.parametrize("space", [0, 1, 50_000, 80_000, 150_000, 300_000])
async def test_reads_and_deletes_go_on_when_the_disk_is_full_at_any_step(tmp_path: Path, space: int) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1, 2)
        made.files.space_bytes = space
        stored, refused = [1, 2], False
        for number in range(3, 30):
            try:
                await put(device, number)
                stored.append(number)
            except NoSpace:
                refused = True
                break
        assert refused
        assert device.state is DeviceState.OPEN
        assert await holds(device, *stored)
        made.files.space_bytes = 8192  # what the reserve is for
        await device.delete([key(1)])
        made.files.space_bytes = None
        await put(device, 50)
        await device.close()
        (made.path / "index.sqlite").unlink()
        again = await made.open()
        assert await holds(again, *stored[1:], 50)
        assert [h.key for h in await again.held([key(1).block], verify=False)] == []
        assert not again.lost_places - 1, "a refused write left something that looks like damage"
        await again.close()


@pytest.mark.slow
async def test_what_was_acknowledged_is_there_when_the_machine_stops_at_any_step(tmp_path: Path) -> None:
    for steps in range(24):
        async with rig(tmp_path / str(steps)) as (made, device):
            stored, gone = [], []
            made.files.steps = steps
            try:
                for number in range(1, 6):
                    await put(device, number)
                    stored.append(number)
                    if number % 2 == 0:
                        await device.delete([key(number)])
                        gone.append(number)
            except DwError:
                pass
            await device.close()
            made.files.steps, made.files.dead = None, False
            again = await made.open()
            assert await holds(again, *(n for n in stored if n not in gone and n % 2)), steps
            assert [h.key for h in await again.held([key(n).block for n in gone], verify=False)] == [], steps
            await again.close()


async def test_the_index_is_made_anew_when_a_page_of_it_proves_damaged_in_use(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, opened):
        device = opened
        for first in range(0, 300, 50):
            await device.put([fragment(device, n, b"x%d" % n) for n in range(first, first + 50)])
        await device.close()
        index = made.path / "index.sqlite"
        with sqlite3.connect(index) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        content = bytearray(index.read_bytes())
        content[8192:] = b"\xa5" * (len(content) - 8192)
        index.write_bytes(content)
        device = await made.open()
        damaged = 0
        for n in range(300):
            if device.state is DeviceState.OPEN:
                try:
                    assert bytes((await device.get(key(n), 0, 99)).content) == b"x%d" % n
                except IndexDamaged:
                    damaged += 1
        if damaged:
            assert device.state is DeviceState.REBUILDING
            with pytest.raises(Unavailable):
                await device.get(key(1), 0, 1)
            assert await device.may_return()
            await device.reopen()
        assert device.lost_places or damaged
        for n in range(300):
            assert bytes((await device.get(key(n), 0, 99)).content) == b"x%d" % n
        await device.close()


@pytest.mark.slow
@pytest.mark.parametrize("step", [997, pytest.param(16, marks=pytest.mark.campaign)])
async def test_nothing_wrong_is_read_when_bytes_of_the_index_flip(tmp_path: Path, step: int) -> None:
    async with rig(tmp_path) as (made, opened):
        device = opened
        await device.put([fragment(device, n, b"x%d" % n) for n in range(40)])
        await device.close()
        index = made.path / "index.sqlite"
        with sqlite3.connect(index) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        sound = index.read_bytes()
        for at in (*range(0, 100, 10), *range(100, len(sound), by_form(short=max(step, 331), long=step))):
            for left in made.path.glob("index.sqlite*"):
                left.unlink()
            content = bytearray(sound)
            content[at] ^= 0x41
            index.write_bytes(content)
            device = await made.open()
            for n in range(40):
                try:
                    assert bytes((await device.get(key(n), 0, 99)).content) == b"x%d" % n, at
                except NotFound, Corrupt, IndexDamaged, Unavailable:
                    continue  # lost from the index: a scrub tells, or whoever wants it
            if device.state is DeviceState.REBUILDING:
                await device.reopen()
                for n in range(40):
                    assert bytes((await device.get(key(n), 0, 99)).content) == b"x%d" % n, at
            await device.close()


@pytest.mark.parametrize("age", ["deleted", "older"])
async def test_the_index_catches_up_when_it_is_gone_or_older_than_the_volumes(tmp_path: Path, age: str) -> None:
    async with rig(tmp_path) as (made, opened):
        device = opened
        await put(device, 1, 2)
        await device.close()
        old = (made.path / "index.sqlite").read_bytes()
        device = await made.open()
        await put(device, 3)
        await device.delete([key(1)])
        await device.close()
        for left in made.path.glob("index.sqlite*"):
            left.unlink()
        if age == "older":
            (made.path / "index.sqlite").write_bytes(old)
        device = await made.open()
        assert await holds(device, 2, 3)
        assert [h.key for h in await device.held([key(1).block], verify=False)] == []
        await device.close()


async def test_sound_fragments_are_kept_and_bad_ones_told_of_when_a_damaged_volume_is_compacted(tmp_path: Path) -> None:
    async with rig(tmp_path) as (made, device):
        await put(device, 1, 2, 3)
        await put(device, 4)
        for number in range(5, 25):
            await put(device, number)
        places = {n: device.volumes.find_place(key(n)) for n in range(1, 5)}
        for number, inside in ((2, 30_000), (4, -20)):  # the bytes of one, the head of the batch of another
            place = places[number]
            assert place is not None
            assert place.segment == 1
            with device.volumes.policy.path(1).open("r+b") as file:
                file.seek(place.offset + inside)
                byte = file.read(1)
                file.seek(place.offset + inside)
                file.write(bytes([byte[0] ^ 1]))
        bad: list[FragmentKey] = []
        await compact(device.volumes, 1, lambda found, _cause: bad.append(found))
        assert bad == [key(2)]
        assert await holds(device, 1, *range(3, 25))
        assert [(h.key, h.sound) for h in await device.held([key(2).block], verify=True)] == [(key(2), False)]
        assert not device.volumes.policy.path(1).exists()
        await device.close()
        again = await made.open()
        assert again.lost_places == 0
        assert await holds(again, 1, *range(3, 25))
        await again.close()


async def test_writes_beyond_the_queue_of_the_journal_wait_for_their_turn(tmp_path: Path) -> None:
    async with rig(tmp_path, volume_bytes=32 * MIB) as (_, device):
        data = bytes(4 * MIB)
        numbers = range(1, QUEUE_BYTES_MAX // len(data) + 3)
        await put(device, 100)
        await asyncio.gather(*(put(device, number, data=data) for number in numbers))
        assert [len((await device.get(key(number), 0, len(data))).content) for number in numbers] == [len(data)] * 18


async def test_read_only_device_opens_without_reading_its_volumes(tmp_path, monkeypatch):
    async with rig(tmp_path) as (made, device):
        await put(device, 1, 2)
        await device.close()
        with monkeypatch.context() as patch:
            patch.setattr(made.files, "is_read_only", lambda _: True)
            reopened = await made.open(MIB)
            assert await holds(reopened, 1, 2)
        assert not reopened.lost_places, "its index was rebuilt"
        await reopened.reopen()
        assert not list((tmp_path / "scratch").iterdir())
        await reopened.close()


async def test_device_is_read_only_when_its_mount_flags_do_not_say_so(tmp_path, monkeypatch):
    async with rig(tmp_path) as (made, device):
        await put(device, 1)
        real_open = made.files.open

        def open_file(path, *, writable=True, **options):
            if writable:
                raise StorageFailed("storage.failed", "Read-only file system", errno="EROFS")
            return real_open(path, writable=False, **options)

        monkeypatch.setattr(made.files, "open", open_file)
        await device.check()
        assert (device.state, await device.may_return()) == (DeviceState.READ_ONLY, False)
        assert await holds(device, 1)
