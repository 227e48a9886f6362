"""Reads from another region or a backup, for clients that are slow."""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator
from typing import Any

import pytest

from dwd.base.units import MIB
from dwd.objects.core.ranges import ByteRange
from dwd.objects.download_pace import begin_download
from dwd.objects.memory_budgets import DownloadBudget
from dwd.objects.read_spans import REMOTE_KEPT_BYTES, read_remote_spans
from tests.fakes.manual_clock import ManualClock


class Source:
    def __init__(self) -> None:
        self.data, self.is_open = os.urandom(2 * MIB), False

    async def chunks(self, wanted: ByteRange, _: object) -> AsyncGenerator[bytes, None]:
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
