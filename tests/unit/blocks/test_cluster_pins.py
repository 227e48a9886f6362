"""How long garbage collection waits for nodes that do not report their pins."""

from unittest.mock import AsyncMock, Mock

import pytest
from structlog.testing import capture_logs

from dwd.base.errors import Unavailable
from dwd.base.ids import BlockId, DeviceId, GroupId, NodeId
from dwd.blocks.pins.cluster import ClusterPins
from dwd.blocks.pins.guard import DRAIN_WAIT_SECONDS_MAX, PinGuard
from dwd.blocks.pins.messages import PinAnswer, PinQuery
from dwd.blocks.pins.registry import PinRegistry
from dwd.cluster.sharding.resharding import Steps
from dwd.meta.codec import decode_value, encode_value
from dwd.meta.core.control.rows import Liveness, NodeStanding
from dwd.node.blocks.pins import may_have_pins
from tests.support.fakes.manual_clock import ManualClock

NODE = NodeId(1)
QUERY = PinQuery(blocks=(BlockId(b"b" * 16),))
PINNED = PinAnswer(pinned=QUERY.blocks)
SILENCE = Unavailable("rpc.unavailable", "no connection")


async def test_silent_node_delays_collection_for_five_minutes() -> None:
    clock, ask = ManualClock(), AsyncMock(side_effect=SILENCE)
    cluster = ClusterPins(lambda: {NODE: True}, ask, clock)
    for _ in range(30):
        with pytest.raises(Unavailable):
            await cluster.ask(QUERY)
        clock.advance(10)
    assert ask.await_count < 15
    assert await cluster.ask(PinQuery(checks_space=True)) == PinAnswer()
    clock.advance(30)
    assert await cluster.ask(QUERY) == await cluster.ask(QUERY) == PinAnswer()
    clock.advance(30)
    ask.side_effect = [PINNED]
    assert await cluster.ask(QUERY) == PINNED


async def test_block_lists_stay_for_a_silent_node_until_a_device_fills() -> None:
    answers = [SILENCE, PinAnswer(), SILENCE, PinAnswer(full_devices=(DeviceId(1),))]
    clock = ManualClock()
    guard = PinGuard(AsyncMock(side_effect=answers), clock)
    assert not await guard.may_remove_block_lists(GroupId(2))
    clock.advance(10)
    assert await guard.may_remove_block_lists(GroupId(2))


async def test_merge_closes_no_shard_while_a_list_is_loading() -> None:
    steps, job = Steps(Mock(), ManualClock(), AsyncMock(side_effect=[True, False, True, True])), AsyncMock()
    steps._list_live_mirrors = AsyncMock(return_value=set())
    for closes in (False, True):
        assert await steps._try_to_close(job, Mock(parents=(2, 3), voters=()), Mock(), 0.0) is closes
        assert job.shard.called is closes


async def test_down_node_counts_for_five_minutes() -> None:
    row = Mock(liveness=Liveness.DOWN, standing=NodeStanding.ACTIVE, liveness_since=0)
    assert may_have_pins(row, 299_000)
    cluster = ClusterPins(lambda: {NODE: may_have_pins(row, 300_000)}, AsyncMock(side_effect=SILENCE), ManualClock())
    with capture_logs() as lines:
        assert await cluster.ask(QUERY) == await cluster.ask(QUERY) == PinAnswer()
    assert [line["error"] for line in lines] == ["down"]


async def test_drain_waits_for_block_lists_for_a_limited_time() -> None:
    clock = ManualClock()
    guard = PinGuard(AsyncMock(return_value=PinAnswer(is_loading=True)), clock)
    for expected in (False, False, True, True):
        assert await guard.may_remove_block_lists(GroupId(2)) is expected
        clock.advance(DRAIN_WAIT_SECONDS_MAX / 2)


async def test_daemon_answers_for_its_workers() -> None:
    pins = PinRegistry()
    pins.workers.add(AsyncMock(return_value=decode_value(PinAnswer, encode_value(PINNED))))
    assert await pins.report_pins(decode_value(PinQuery, encode_value(QUERY))) == PINNED
    pins.workers.add(AsyncMock(side_effect=SILENCE))
    with pytest.raises(Unavailable):
        await pins.report_pins(QUERY)
