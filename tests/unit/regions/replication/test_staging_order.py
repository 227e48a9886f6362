"""Blocks that arrive early wait for their turn without flooding the shard with reads."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from dwd.regions.replication.staging_order import StagingOrder
from tests.support.fakes.manual_clock import ManualClock


async def test_only_the_earliest_waiting_block_reads_the_shard() -> None:
    staged, slot = SimpleNamespace(offset=0), Mock()
    meta = Mock(read_key=AsyncMock(return_value=staged))
    order = StagingOrder(meta, ManualClock())
    offers = [Mock(bucket="b", slot=slot, dot=1, part=0, within=offset) for offset in range(1, 51)]
    async with asyncio.TaskGroup() as tasks:
        first, *others = [tasks.create_task(order.await_turn(offer)) for offer in offers]
        await asyncio.sleep(0)
        assert meta.read_key.await_count == 1

        first.cancel()
        staged.offset = 50
        assert await asyncio.wait_for(asyncio.gather(*others), 30) == [False] * 48 + [True]
    assert not order._waiting
