"""A device that is small enough to fill."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from dwd.base.blocks import Owner
from dwd.base.checksum import crc32c
from dwd.base.errors import NoSpace
from dwd.base.ids import BlockId, LayoutEpoch
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.fragments import Purpose, PutFragment
from dwd.blocks.devices.marker import format_device
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volume_workers import CompactionWorker, IndexWorker
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.runtime.clock import SystemClock
from dwd.runtime.worker import Progress
from tests.support.fakes.memory_blocks import CLUSTER, SeededRng
from tests.support.fakes.small_files import SmallFiles

PROFILE = parse_profile("replica-2")


class SmallDevice:
    """One device of so many bytes, with the workers that look after it. Use as an async context manager."""

    def __init__(self, path: Path, capacity_bytes: int) -> None:
        self.files = SmallFiles(path, capacity_bytes)
        self.path, self.clock, self.pool = path / "device", SystemClock(), ThreadPoolExecutor(2)
        self.here = LocalFragments(self.clock)
        self.compaction = CompactionWorker(self.here, lambda *_: None)
        self.index = IndexWorker(self.here)
        self.stored: dict[int, bytes] = {}
        self._next = 0

    async def __aenter__(self) -> SmallDevice:
        self.marker = format_device(self.files, self.path, CLUSTER, SeededRng(1))
        await self.start()
        return self

    async def start(self) -> None:
        self.device = Device(
            files=self.files,
            path=self.path,
            marker=self.marker,
            pool=self.pool,
            clock=self.clock,
            on_failed=lambda _, error: pytest.fail(str(error)),
        )
        await self.device.open()
        self.here.add(self.device)

    async def __aexit__(self, *_: object) -> None:
        await self.here.close()
        self.pool.shutdown()

    async def put(self, content: bytes, purpose: Purpose = Purpose.CLIENT) -> int:
        self._next += 1
        self.device._looked_at = float("-inf")
        await self.device.put([fragment(self.device, self._next, content, purpose)])
        self.stored[self._next] = content
        return self._next

    async def fill(self, content: bytes, purpose: Purpose = Purpose.CLIENT) -> int:
        """Until it takes no more; how many."""
        count = 0
        while True:
            try:
                await self.put(content, purpose)
            except NoSpace:
                return count
            count += 1

    async def delete(self, numbers: list[int]) -> None:
        await self.device.delete([key(number) for number in numbers])
        for number in numbers:
            del self.stored[number]

    async def settle(self) -> None:
        """Run the workers until they find nothing to do."""
        for _ in range(2_000):
            self.device._looked_at = float("-inf")
            _ = await self.index.work()
            if await self.compaction.work() is Progress.IDLE:
                return
        raise AssertionError("compaction never ends")

    async def check(self) -> None:
        for number, content in self.stored.items():
            assert bytes((await self.device.get(key(number), 0, len(content))).content) == content


def key(number: int) -> FragmentKey:
    return FragmentKey(BlockId(number.to_bytes(16)), 0)


def fragment(device: Device, number: int, content: bytes, purpose: Purpose) -> PutFragment:
    crc = crc32c(content)
    head = encode_head(
        key=key(number),
        profile=PROFILE,
        block_length=len(content),
        block_crc32c=crc,
        length=len(content),
        partition=0,
        layout_epoch=LayoutEpoch(1),
        owner=Owner(bucket="b", key="k"),
        pages=page_checksums(content),
    )
    return PutFragment(
        device=device.id, key=key(number), layout_epoch=LayoutEpoch(1), head=head, content=content, purpose=purpose
    )
