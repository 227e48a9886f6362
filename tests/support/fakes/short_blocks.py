"""Has uploads write short blocks, as they do when the memory for partial blocks is used up."""

import os
from types import SimpleNamespace

import pytest

from dwd.objects.core.ranges import RangeRequest

SHORT_BYTES = 20_001
BLOCKS = 70
"""More than one command, one replicated parcel or one page of a restore holds."""
DATA = os.urandom(BLOCKS * SHORT_BYTES // 2 - 9).hex().encode()
RANGES = [
    (RangeRequest(first=first, last=last), DATA[first : last + 1])
    for first, last in ((0, len(DATA) - 1), (SHORT_BYTES - 1, SHORT_BYTES), (65_535, 700_000), (1_390_000, 1_399_000))
]


def force_short_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes each SHORT_BYTES of a `GivenBody` a block."""
    monkeypatch.setattr("dwd.objects.bodies.PIECE_BYTES", SHORT_BYTES)
    monkeypatch.setattr("dwd.objects.upload.UNCOUNTED_BYTES", SHORT_BYTES - 1)
    monkeypatch.setattr("dwd.objects.upload.PARTIAL_BLOCKS", SimpleNamespace(try_take=lambda _size: None))
