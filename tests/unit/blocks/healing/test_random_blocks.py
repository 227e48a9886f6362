"""Samples of a shard's blocks reach every age."""

from collections import Counter

import pytest

from dwd.base.blocks import PLACEMENT_FIRST, StoredBlock
from dwd.blocks.healing.random_blocks import draw_blocks
from dwd.runtime.clock import SystemClock
from tests.support.fakes.memory_catalogue import MemoryCatalogue
from tests.support.fakes.virtual_time import SeededRng


def fill_catalogue(placements, ages):
    catalogue = MemoryCatalogue()
    for place in placements:
        for age in range(ages):
            block = (age.to_bytes(PLACEMENT_FIRST) + place.to_bytes(2)).ljust(16, b"\0")
            catalogue.add(StoredBlock(block=block, profile="none", length=age, crc32c=0, layout_epoch=1))
    return catalogue


@pytest.mark.parametrize(("count", "ages", "draws"), [(1, 40, 400), (64, 2_400, 8)])
async def test_old_and_new_blocks_are_drawn_alike_in_a_large_shard(count, ages, draws):
    catalogue, rng, quarters = fill_catalogue(range(2), ages), SeededRng(), Counter()
    for _ in range(draws):
        drawn = await draw_blocks(catalogue, 1, range(2), count, rng=rng, clock=SystemClock())
        assert len({owned.stored.block for owned in drawn}) == count
        quarters.update(4 * owned.stored.length // ages for owned in drawn)
    assert [quarters[quarter] / quarters.total() for quarter in range(4)] == pytest.approx([0.25] * 4, abs=0.08)


async def test_small_range_is_returned_whole():
    catalogue, rng = fill_catalogue(range(10), 2), SeededRng()
    for _ in range(10):
        drawn = await draw_blocks(catalogue, 1, range(3, 7), 64, rng=rng, clock=SystemClock())
        assert sorted(owned.stored.block for owned in drawn) == sorted(fill_catalogue(range(3, 7), 2).rows)
