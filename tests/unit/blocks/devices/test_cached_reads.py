"""Reads from the page cache: they need no thread, are never stale or wrong, and leave failures to the ordinary way."""

from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Corrupt, DeadlineExceeded, NotFound, StorageFailed
from dwd.base.ids import NodeId
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.fragments import Fetched, Purpose
from dwd.blocks.devices.volumes import index
from dwd.blocks.rpc.client import RemoteFragments
from dwd.runtime.os_files import OsFile, OsFiles
from tests.support.blocks.network import fragment, one_device
from tests.support.fakes.memory_blocks import MemoryCluster
from tests.support.fakes.waiting import until

THERE = NodeId(2)


class Stored:
    """One fragment on a device of another node."""

    def __init__(self, cluster: MemoryCluster, remote: RemoteFragments, device: Device) -> None:
        self.cluster, self.remote, self.device = cluster, remote, device
        self.local = cluster.wire.services[THERE]
        self.key = fragment(1, device).key

    def get(self, seconds: float = 20.0) -> Awaitable[Fetched]:
        deadline = self.cluster.clock.monotonic() + seconds
        return self.remote.get(THERE, self.device.id, self.key, offset=0, length=9, deadline=deadline)

    def cached(self) -> Fetched | None:
        return self.local.cached(self.device.id, self.key, 0, 9)


@pytest.fixture
async def stored(tmp_path: Path) -> AsyncIterator[Stored]:
    async with one_device(tmp_path) as (cluster, remote, device):
        await remote.put(THERE, fragment(1, device), deadline=cluster.soon)
        made = Stored(cluster, remote, device)
        _ = await made.get()  # opens the volume
        yield made


def bad_sector(*_: Any, **__: Any) -> Any:
    raise StorageFailed("test.bad_sector", "a sector cannot be read")


async def test_a_read_needs_no_thread_when_it_is_cached(stored: Stored, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored.device.volumes, "find_and_read", bad_sector)
    assert (await stored.get()).content == b"1" * 9
    await stored.device.volumes.flush()
    assert (await stored.get()).content == b"1" * 9


async def test_a_place_is_forgotten_when_its_fragment_is_deleted(stored: Stored) -> None:
    await stored.device.volumes.flush()
    await stored.device.delete([stored.key])
    assert stored.cached() is None
    await stored.device.volumes.flush()
    with pytest.raises(NotFound):
        await stored.get()


async def test_the_oldest_place_goes_when_too_many_are_kept(stored: Stored, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index, "RECENT_MAX", 1)
    await stored.device.put([fragment(2, stored.device)])
    await stored.device.volumes.flush()
    assert stored.cached() is None
    _ = await stored.get()
    assert stored.cached() is not None


async def test_a_failure_is_judged_once_when_cached_bytes_are_damaged(
    stored: Stored, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = stored.device.volumes.open_files
    read = files.read_cached
    monkeypatch.setattr(files, "read_cached", lambda *where: bytes(read(*where) or b"")[:-1] + b"?")
    monkeypatch.setattr(stored.device.volumes, "find_and_read", bad_sector)
    with pytest.raises(Corrupt):
        await stored.get()
    assert (stored.device.errors, stored.local._reading.used) == (1, 0)


async def test_a_read_ends_at_its_deadline_when_a_thread_hangs_opening_a_volume(stored: Stored) -> None:
    with stored.device.volumes.open_files._lock:
        with pytest.raises(DeadlineExceeded):
            await stored.get(0.05)
        await until(lambda: stored.local._reading.used == 0)
    assert (await stored.get()).content == b"1" * 9


async def test_only_repair_and_verification_bypass_the_cache(stored: Stored, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OsFile, "read_cached", lambda *_: None)
    monkeypatch.setattr(OsFile, "read_direct", bad_sector)
    device, deadline = stored.device.id, stored.cluster.soon
    assert (await stored.get()).content == b"1" * 9
    with pytest.raises(Corrupt):
        await stored.local.get(device, stored.key, offset=0, length=9, deadline=deadline, purpose=Purpose.REPAIR)
    (held,) = await stored.local.held(device, [stored.key.block], verify=True, deadline=deadline)
    assert held.sound is False


def test_a_cached_read_is_whole_or_nothing_when_the_file_is_real(tmp_path: Path) -> None:
    file = OsFiles().open(tmp_path / "file", create=True)
    file.write_at(0, [b"0123456789"])
    cached = file.read_cached(2, 4)
    assert cached is None or cached == b"2345"  # some file systems cannot tell what is cached
    assert file.read_cached(8, 4) is None
    file.close()
    assert file.read_cached(0, 4) is None
