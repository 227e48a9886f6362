"""Space deleted is space usable: devices that are filled, emptied and filled again, whatever their size."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from unittest.mock import patch

import pytest

from dwd.base.blocks import Owner
from dwd.base.checksum import crc32c
from dwd.base.errors import DwError, NoSpace, NotFound
from dwd.base.ids import LayoutEpoch
from dwd.base.units import GIB, MIB
from dwd.blocks.devices.device_facts import DeviceOptions
from dwd.blocks.devices.fragments import Purpose
from dwd.blocks.devices.volumes.compaction import choose_sparse_volume, compact
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.devices.volumes.index import FragmentIndex
from dwd.blocks.devices.volumes.recovery import SIZES_CHECKED
from dwd.blocks.devices.volumes.sizes import (
    LIVE_SHARE,
    LIVE_SHARE_SHORT,
    compute_device_sizes,
    get_compaction_threshold,
)
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.worker import Progress
from dwd.testing.faulty_files import FaultyFiles
from dwd.testing.files import MemoryFiles
from tests.support.blocks.small_device import PROFILE, SmallDevice, fragment, key
from tests.support.fakes.memory_blocks import SeededRng
from tests.support.sampling import by_form

FRAGMENT_BYTES = 1_500_000
"""Of an object of 6 MB under rs-4-2."""
CONTENT = os.urandom(FRAGMENT_BYTES)
LARGEST = os.urandom(4 * MIB)


@pytest.mark.slow
@pytest.mark.parametrize(
    "capacity", [128 * MIB, 255 * 10**6, pytest.param(GIB, marks=pytest.mark.campaign)], ids=["128M", "255MB", "1G"]
)
async def test_a_device_that_became_full_takes_as_much_again_once_it_is_emptied(tmp_path: Path, capacity: int) -> None:
    async with SmallDevice(tmp_path, capacity) as small:
        first = await small.fill(CONTENT)
        assert first * FRAGMENT_BYTES > 0.75 * capacity, "most of a small device is for data"
        rounds = (11, 7, 1)
        for keep in by_form(short=rounds[:1], long=rounds) if capacity == GIB else rounds:
            numbers = sorted(small.stored)
            await small.delete([n for n in numbers if n % keep or keep == 1])
            left = len(small.stored)
            await small.settle()
            more = await small.fill(CONTENT)
            assert left + more >= 0.95 * first, f"{left} stayed and {more} came, where {first} had room"
            await small.check()


@pytest.mark.slow
async def test_a_full_device_takes_repairs_and_the_room_for_compaction_is_left_to_it(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, 255 * 10**6) as small:
        await small.fill(CONTENT)
        repaired = await small.fill(CONTENT, Purpose.REPAIR)
        assert repaired >= 2, "healing goes on where clients are refused"
        available, _ = small.files.free_bytes(tmp_path)
        assert available >= 16 * MIB, "and a volume can still be compacted"
        await small.delete([n for n in small.stored if n % 10 < 4])  # six of ten live in each volume
        more = 0
        for _ in range(10):  # what is given back follows what is used
            await small.settle()
            more += await small.fill(CONTENT)
        assert more >= 50, "of sixty that were deleted"
        await small.check()


@pytest.mark.slow
async def test_the_last_megabytes_are_used_when_a_whole_step_does_not_fit_any_more(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        small.device._options = small.device._options.__class__(reserve_share=0.0)
        small.device.space._sizes = small.device._options.sizes
        await small.fill(CONTENT)
        available, _ = small.files.free_bytes(tmp_path)
        assert available < 2 * FRAGMENT_BYTES


@pytest.mark.slow
async def test_what_was_written_before_a_restart_is_given_back_after_it(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        first = await small.fill(LARGEST)
        await small.here.close()
        await small.start()
        await small.delete(sorted(small.stored)[1:])
        await small.settle()
        assert await small.fill(LARGEST) >= first - 1
        await small.check()


@pytest.mark.parametrize(
    ("total", "volume", "clients", "repair"),
    [
        (128 * MIB, 16 * MIB, 20 * MIB, 16 * MIB),
        (GIB, 32 * MIB, 72 * MIB, 40 * MIB),
        (1024 * GIB, GIB, int(0.05 * 1024 * GIB), int(0.01 * 1024 * GIB)),
    ],
)
def test_pieces_and_reserves_are_scaled_to_the_device(total: int, volume: int, clients: int, repair: int) -> None:
    sizes = compute_device_sizes(total, volume_bytes=GIB, allocate_bytes=64 * MIB, reserve_share=0.05)
    assert (sizes.volume_bytes, sizes.clients, sizes.repair) == (volume, clients, repair)
    assert sizes.allocate_bytes <= 64 * MIB


def test_volumes_are_compacted_sooner_the_less_is_free() -> None:
    assert get_compaction_threshold(1_000, 100) == get_compaction_threshold(200, 100) == LIVE_SHARE
    assert LIVE_SHARE < get_compaction_threshold(150, 100) < LIVE_SHARE_SHORT
    assert get_compaction_threshold(100, 100) == get_compaction_threshold(0, 100) == LIVE_SHARE_SHORT
    assert get_compaction_threshold(0, 0) == LIVE_SHARE


@pytest.mark.parametrize("deleted_of_ten", [3, 9])
async def test_little_more_than_the_live_bytes_is_used_once_settled(tmp_path: Path, deleted_of_ten: int) -> None:
    async with SmallDevice(tmp_path, 1024 * GIB) as small:
        numbers = [await small.put(CONTENT) for _ in range(10)]
        await small.delete(numbers[-deleted_of_ten:])
        for _ in range(3):
            await small.settle()
        used = sum(path.stat().st_size for path in small.path.rglob("*") if path.is_file())
        assert used <= 1.25 * len(small.stored) * FRAGMENT_BYTES
        await small.check()
        with patch.object(small.device.volumes, "run", side_effect=AssertionError("a settled device is left alone")):
            await small.settle()


async def test_volumes_stay_closed_when_a_device_opens_and_looks_for_sparse_ones(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, GIB) as small:
        for _ in range(2 * SIZES_CHECKED):
            await small.put(FEW)
            await small.device.volumes.seal()
        await small.device.close()
        with patch.object(small.files, "open", wraps=small.files.open) as opens:
            await small.start()
            await small.delete([1])
            assert await choose_sparse_volume(small.device.volumes) == 1
        assert len({call.args[0] for call in opens.call_args_list if "volume-" in call.args[0].name}) <= SIZES_CHECKED


async def test_tombstones_do_not_pile_up_when_the_oldest_volume_stays(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, GIB) as small:
        await small.put(FEW)
        await small.device.volumes.seal()
        await small.device.delete([key(number) for number in range(2, 16_000)])
        for _ in range(2):
            await small.settle()
        assert small.device.volumes.list_segments() == {1, 3}
        assert small.device.volumes.tail.offset < 20_000


FEW = os.urandom(70_000)
VOLUMES = Path("/volumes")


async def test_nothing_is_lost_or_comes_back_when_the_power_goes_at_any_step_of_sealing_and_compacting() -> None:
    steps, ended = 0, False
    while not ended:
        memory = MemoryFiles()
        memory.make_directory(VOLUMES)
        with ThreadPoolExecutor(1) as pool:
            files = FaultyFiles(memory)
            volumes = await opened(files, pool)
            for number in range(8):
                await volumes.put([framed(number)])
            await volumes.delete([key(number) for number in range(0, 8, 2)])
            files.steps = steps
            try:
                segment = await choose_sparse_volume(volumes, live_share_min=LIVE_SHARE_SHORT)
                assert segment == 1, "the newest volume was sealed"
                await compact(volumes, segment)
                await volumes.put([framed(8)])
                ended = True
            except DwError:
                pass
            files.steps, files.dead = None, True
            await volumes.close()
            memory.power_loss(SeededRng(steps))
            again = await opened(FaultyFiles(memory), pool)
            for number in range(1, 8, 2):
                assert bytes((await again.read(key(number), 0, len(FEW)))[1]) == FEW, (steps, number)
            for number in range(0, 8, 2):
                with pytest.raises(NotFound):
                    await again.read(key(number), 0, 1)
            await again.put([framed(9)])
            await again.close()
        steps += 1
    assert steps > 10


async def opened(files: FaultyFiles, pool: ThreadPoolExecutor) -> Volumes:
    """From the volumes alone."""
    volumes = Volumes(
        files=files,
        directory=VOLUMES,
        journal=bytes(16),
        index=FragmentIndex(":memory:", bytes(16)),
        pool=pool,
        volume_bytes=1 << 20,
        allocate_bytes=1 << 17,
    )
    _ = await volumes.open("test", lambda _: None)
    return volumes


def framed(number: int) -> tuple[FragmentKey, bytes, bytes]:
    head = encode_head(
        key=key(number),
        profile=PROFILE,
        block_length=len(FEW),
        block_crc32c=crc32c(FEW),
        length=len(FEW),
        partition=0,
        layout_epoch=LayoutEpoch(1),
        owner=Owner(bucket="b", key="k"),
        pages=page_checksums(FEW),
    )
    return key(number), head, FEW


async def test_fast_repairs_leave_the_room_that_compaction_needs(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        await small.fill(CONTENT)
        with patch("dwd.blocks.devices.device.LOOK_SECONDS", 3_600), suppress(NoSpace):
            for number in range(10_000, 11_000):
                await small.device.put([fragment(small.device, number, CONTENT, Purpose.REPAIR)])
        sizes = DeviceOptions().sizes(128 * MIB)
        assert small.files.free_bytes(small.path)[0] >= sizes.repair - sizes.allocate_bytes


async def test_space_of_a_volume_that_has_just_gone_counts_as_free(tmp_path: Path) -> None:
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        await small.fill(CONTENT)
        await small.delete(list(small.stored))
        with patch("dwd.blocks.devices.device.LOOK_SECONDS", 3_600):
            before = await small.device.stats()
            while await small.compaction.work() is Progress.BUSY:
                pass
            after = await small.device.stats()
    assert after.dead_bytes < before.dead_bytes - 16 * MIB
    assert after.available_bytes + after.dead_bytes >= before.available_bytes + before.dead_bytes - 4 * MIB


@pytest.mark.parametrize("is_rotating", [False, True])
async def test_large_write_bypasses_the_page_cache_only_on_a_hard_disk(tmp_path, monkeypatch, is_rotating) -> None:
    monkeypatch.setattr("dwd.blocks.devices.device.is_rotating", lambda _: is_rotating)
    with patch("dwd.runtime.portable.write_direct", return_value=0) as write_direct:
        async with SmallDevice(tmp_path, 128 * MIB) as small:
            await small.put(CONTENT)
            await small.check()
    assert write_direct.called == is_rotating
