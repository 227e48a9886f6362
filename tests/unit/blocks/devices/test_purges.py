"""A purge removes the deleted bytes of a bucket from the files of a device, however much lives beside them."""

import os
from dataclasses import dataclass
from pathlib import Path

import pytest

from dwd.base.errors import Busy, Conflict, Unavailable
from dwd.base.ids import BlockId
from dwd.base.units import MIB
from tests.support.blocks.small_device import SmallDevice, key
from tests.support.daemons.harness import flip

SECRET = os.urandom(1_000)


@dataclass
class Shards:
    """They have a row for all that the test lists as stored."""

    small: SmallDevice
    silent: bool = False

    async def rows(self, blocks: object, *, deadline: float) -> set[BlockId]:
        if self.silent:
            raise Unavailable("test.silent", "no leader answers")
        return {key(number).block for number in self.small.stored}


async def purge(small: SmallDevice, order: int, bucket: str = "b") -> int:
    small.here.purges.shards = Shards(small)
    return await small.here.purge(small.device.id, order, frozenset({bucket}), deadline=small.clock.monotonic() + 30)


def holding(small: SmallDevice) -> int:
    return sum(SECRET in path.read_bytes() for path in small.path.rglob("*") if path.is_file())


@pytest.mark.parametrize("restart", [False, True])
async def test_deleted_bytes_leave_full_volumes_and_the_newest(tmp_path: Path, restart: bool) -> None:
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        secrets = []
        for sealed in (True, False):
            await small.put(os.urandom(3 * MIB))
            secrets.append(await small.put(SECRET))
            if sealed:
                await small.device.volumes.seal()
        await small.delete(secrets)
        assert await purge(small, 1, "another")
        await small.settle()
        assert (await purge(small, 1, "another"), holding(small)) == (0, 2)

        assert await purge(small, 2)
        if restart:
            for _ in range(3):
                await small.compaction.work()
            await small.device.close()
            await small.start()
            assert await purge(small, 2)
        await small.settle()
        assert (await purge(small, 2), holding(small)) == (0, 0)
        await small.check()

        before = small.device.volumes.tail
        assert await purge(small, 3)
        await small.settle()
        assert (await purge(small, 3), small.device.volumes.tail) == (0, before)


async def test_only_finished_purges_are_forgotten(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.blocks.devices.purges.ORDERS_MAX", 1)
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        await purge(small, 1)
        with pytest.raises(Busy):
            await purge(small, 2)
        await small.settle()
        assert (await purge(small, 1), await purge(small, 2)) == (0, 1)


@pytest.mark.parametrize("fate", ["gets its row", "is discarded", "stays"])
async def test_purge_waits_for_a_block_without_a_row(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fate: str
) -> None:
    monkeypatch.setattr("dwd.blocks.devices.purges.PAGE", 2)
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        for _ in range(3):
            await small.put(b"lives")
        del small.stored[copy := await small.put(SECRET)]
        await purge(small, 1)
        for silent in (True, False):
            small.here.purges.shards = Shards(small, silent)
            await small.settle()
            assert await purge(small, 1)
        if fate == "gets its row":
            small.stored[copy] = SECRET
        elif fate == "is discarded":
            await small.device.delete([key(copy)])
        monkeypatch.setattr("dwd.blocks.devices.purges.SETTLE_SECONDS", 0)
        await small.settle()
        if fate == "stays":
            with pytest.raises(Conflict, match="orphaned fragments"):
                await purge(small, 1)
        else:
            assert (await purge(small, 1), holding(small)) == (0, fate == "gets its row")


async def test_purge_ends_when_the_device_restarts_every_few_steps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.runtime.passes.SAVE_SECONDS", 0)
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        for _ in range(8):
            await small.device.volumes.seal()
            await small.put(bytes(40_000))
        await small.delete([await small.put(SECRET[:1_000])])
        last = small.device.volumes.tail.segment
        for _ in range(4):
            await small.device.close()
            await small.start()
            await purge(small, 1)
            for _ in range(6):
                await small.compaction.work()
        assert await purge(small, 1) == 0
        assert last not in small.device.volumes.list_segments()


@pytest.mark.parametrize("has_row", [False, True])
async def test_fragment_with_an_unreadable_header_counts_as_an_orphan_unless_it_has_a_row(
    tmp_path, monkeypatch, has_row
):
    monkeypatch.setattr("dwd.blocks.devices.purges.SETTLE_SECONDS", 0)
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        number, volumes = await small.put(SECRET), small.device.volumes
        place = volumes.find_place(key(number))
        flip(volumes.policy.path(place.segment), place.offset + place.head - 1)
        if not has_row:
            del small.stored[number]
        await purge(small, 1)
        await small.settle()
        assert holding(small) == 1
        if has_row:
            assert await purge(small, 1) == 0
        else:
            with pytest.raises(Conflict, match="orphaned fragments"):
                await purge(small, 1)
