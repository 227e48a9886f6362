"""Which blocks of a remote tier count as unavailable when the tier fails requests."""

from collections import Counter
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Unavailable
from dwd.blocks.healing.readability import READS_AT_ONCE, TIER_FAILURES_MAX, BlockRange, RangeJudge, Readability
from dwd.blocks.placement.core.remote_tiers import RemoteTier

BLOCKS = 40


def make_range(number: int, remote: str) -> BlockRange:
    scheme = RemoteTier(remote=remote, bucket="cold").scheme
    stored = StoredBlock(block=bytes([number]) * 16, profile=scheme, length=100, crc32c=0, layout_epoch=0)
    return BlockRange(stored=stored, owner=Owner(bucket="files", key=str(number)), offset=0, length=100)


async def judge(batches: list[list[BlockRange]], fails) -> tuple[list[Readability], Counter[int]]:
    """Returns the states, and the reads of each block. `fails` gets a block's number and that of the attempt."""
    reads = Counter[int]()

    async def read(stored: StoredBlock, **_) -> None:
        reads[number := stored.block[0]] += 1
        if fails(number, reads[number]):
            raise Unavailable("remote.timeout", "the tier fails")

    range_judge = RangeJudge(
        recount=Mock(fetch_block_states=AsyncMock(return_value=[])),
        topology=Mock(devices=dict),
        store=Mock(read=read),
        clock=Mock(monotonic=float),
        has_failed=lambda _: False,
        supposed_lost=set(),
        reads_data=False,
    )
    return [state for batch in batches for state in await range_judge.judge(batch)], reads


@pytest.mark.parametrize("failing", [{0}, set(range(0, BLOCKS, 2))])
async def test_only_the_failing_objects_of_a_tier_are_unavailable(failing):
    states, _ = await judge([[make_range(n, "far")] for n in range(BLOCKS)], lambda number, _: number in failing)
    assert states == [Readability.UNAVAILABLE if n in failing else Readability.READABLE for n in range(BLOCKS)]


async def test_object_is_readable_when_only_its_first_request_fails():
    states, _ = await judge([[make_range(n, "far") for n in range(BLOCKS)]], lambda _, attempt: attempt == 1)
    assert states == [Readability.READABLE] * BLOCKS


async def test_tier_that_is_down_is_soon_left_alone_and_others_are_still_asked():
    batches = [[make_range(n, "down") for n in range(BLOCKS)], [make_range(BLOCKS, "up")]]
    states, reads = await judge(batches, lambda number, _: number < BLOCKS)
    assert states == [Readability.UNAVAILABLE] * BLOCKS + [Readability.READABLE]
    assert TIER_FAILURES_MAX < len(reads) <= TIER_FAILURES_MAX + READS_AT_ONCE
