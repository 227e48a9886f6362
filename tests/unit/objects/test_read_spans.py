"""Reads from another region or a backup, for clients that are slow."""

import asyncio
import os
from collections.abc import AsyncGenerator
from typing import Any

import pytest

from dwd.base.errors import Corrupt
from dwd.base.units import MIB
from dwd.objects.core.ranges import ByteRange
from dwd.objects.download_pace import begin_download
from dwd.objects.memory_budgets import DownloadBudget
from dwd.objects.read_spans import REMOTE_KEPT_BYTES, read_remote_spans
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.virtual_time import run_virtually


class Source:
    def __init__(self) -> None:
        self.data, self.is_open = os.urandom(2 * MIB), False

    async def chunks(self, wanted: ByteRange, _: object) -> AsyncGenerator[bytes]:
        self.is_open = True
        try:
            for start in range(wanted.start, wanted.end, MIB):
                yield self.data[start : min(wanted.end, start + MIB)]
        finally:
            self.is_open = False


@pytest.mark.parametrize(("limit", "widest"), [(2 * MIB, MIB), (1, REMOTE_KEPT_BYTES)])
async def test_source_is_released_when_a_span_waits_for_the_client(limit: int, widest: int) -> None:
    source: Any = Source()
    unsealer: Any = None
    held, pieces = DownloadBudget(ManualClock(), limit), []
    begin_download().set_slow(is_slow=True)
    async for span in read_remote_spans(source, ByteRange(start=5, end=2 * MIB), unsealer, held):
        assert not source.is_open
        pieces += span
    assert (b"".join(pieces), max(map(len, pieces)), held.budget.used) == (source.data[5:], widest, 0)


class DistantSource:
    """Has 64 blocks of one byte. Each takes `seconds` of virtual time, and every third takes twice as long."""

    def __init__(self, seconds: float, damaged: int = -1) -> None:
        self.seconds, self.damaged, self.running, self.peak = seconds, damaged, 0, 0

    def find_block_end(self, position: int) -> int:
        return position + 1

    async def chunks(self, wanted: ByteRange, _: object) -> AsyncGenerator[bytes]:
        if wanted.start == self.damaged:
            raise Corrupt("geo.malformed", "wrong block")
        self.running += 1
        self.peak = max(self.peak, self.running)
        try:
            await asyncio.sleep(self.seconds * (1 if wanted.start % 3 else 2))
        finally:
            self.running -= 1
        yield bytes([wanted.start])

    def read(self: Any, held: DownloadBudget) -> AsyncGenerator[list[Any]]:
        return read_remote_spans(self, ByteRange(start=0, end=64), self, held)


@pytest.mark.parametrize(
    ("seconds", "is_slow", "limit", "peak"),
    [(0.15, False, 99, 8), (34.0, False, 99, 1), (0.15, True, 99, 1), (0.15, False, 6, 3)],
)
def test_blocks_in_flight_follow_line_client_and_memory(seconds: float, is_slow: bool, limit: int, peak: int) -> None:
    source, held = DistantSource(seconds), DownloadBudget(ManualClock(), limit)

    async def download() -> bytes:
        begin_download().set_slow(is_slow=is_slow)
        return b"".join([span[0] async for span in source.read(held)])

    assert (run_virtually(download()), source.peak, held.budget.used) == (bytes(range(64)), peak, 0)


@pytest.mark.parametrize("event", ["slows", "leaves", "damage"])
def test_full_window_is_given_up_when_the_download_changes(event: str) -> None:
    source, held = DistantSource(0.15, 30 if event == "damage" else -1), DownloadBudget(ManualClock())

    async def download() -> None:
        pace, spans = begin_download(), source.read(held)
        assert b"".join([(await anext(spans))[0] for _ in range(30)]) == bytes(range(30))
        assert held.budget.used > 1
        if event == "slows":
            pace.set_slow(is_slow=True)
            assert held.budget.used == 1
            assert b"".join([span[0] async for span in spans]) == bytes(range(30, 64))
        elif event == "leaves":
            await spans.aclose()
        else:
            with pytest.raises(Corrupt):
                await anext(spans)
        assert (source.running, held.budget.used) == (0, 0)

    run_virtually(download())
