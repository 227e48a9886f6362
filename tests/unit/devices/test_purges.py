"""A purge removes the deleted bytes of a bucket from the files of a device, however much lives beside them."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from dwd.base.errors import Busy
from dwd.base.units import MIB
from tests.unit.devices.test_small_device import SmallDevice

SECRET = os.urandom(1_000)


async def purge(small: SmallDevice, order: int, bucket: str = "b") -> int:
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
    monkeypatch.setattr("dwd.devices.purges.ORDERS_MAX", 1)
    async with SmallDevice(tmp_path, 128 * MIB) as small:
        await purge(small, 1)
        with pytest.raises(Busy):
            await purge(small, 2)
        await small.settle()
        assert (await purge(small, 1), await purge(small, 2)) == (0, 1)
