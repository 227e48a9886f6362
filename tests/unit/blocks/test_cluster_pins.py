"""How long garbage collection waits for nodes that do not report their pins."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from structlog.testing import capture_logs

from dwd.base.errors import Unavailable, VersionRefused
from dwd.base.ids import BlockId, GroupId, NodeId
from dwd.blocks.pins.cluster import SILENCE_SECONDS, ClusterPins
from dwd.blocks.pins.guard import DRAIN_WAIT_SECONDS_MAX, PinGuard
from dwd.blocks.pins.messages import PinAnswer, PinQuery
from dwd.blocks.pins.registry import PinRegistry
from dwd.meta.codec import decode_value, encode_value
from tests.fakes.manual_clock import ManualClock

NODE = NodeId(1)
QUERY = PinQuery(blocks=(BlockId(b"b" * 16),))
PINNED = PinAnswer(pinned=QUERY.blocks)
SILENCE = Unavailable("rpc.unavailable", "no connection")


async def test_node_of_an_earlier_release_delays_nothing() -> None:
    ask = AsyncMock(side_effect=VersionRefused("rpc.unknown_method", "unknown"))
    assert await ClusterPins(lambda: {NODE: True}, ask, ManualClock()).ask(QUERY) == PinAnswer()


async def test_silent_node_delays_collection_for_a_limited_time() -> None:
    clock, ask = ManualClock(), AsyncMock(side_effect=[SILENCE, SILENCE, PINNED])
    cluster = ClusterPins(lambda: {NODE: True}, ask, clock)
    with pytest.raises(Unavailable):
        await cluster.ask(QUERY)
    clock.advance(SILENCE_SECONDS + 1)
    assert await cluster.ask(QUERY) == await cluster.ask(QUERY) == PinAnswer()
    clock.advance(SILENCE_SECONDS)
    assert await cluster.ask(QUERY) == PINNED


async def test_down_node_counts_only_while_its_pins_are_recent() -> None:
    clock, nodes = ManualClock(), {NODE: True}
    cluster = ClusterPins(lambda: nodes, AsyncMock(side_effect=[PINNED, SILENCE]), clock)
    await cluster.ask(QUERY)
    nodes[NODE] = False
    with pytest.raises(Unavailable):
        await cluster.ask(QUERY)
    clock.advance(SILENCE_SECONDS)
    with capture_logs() as lines:
        assert await cluster.ask(QUERY) == await cluster.ask(QUERY) == PinAnswer()
    assert [line["error"] for line in lines] == ["down"]


async def test_drain_waits_for_block_lists_for_a_limited_time() -> None:
    clock = ManualClock()
    guard = PinGuard(AsyncMock(return_value=PinAnswer(is_loading=True)), clock)
    for expected in (False, False, True, True):
        assert await guard.may_drain(GroupId(2)) is expected
        clock.advance(DRAIN_WAIT_SECONDS_MAX / 2)


async def test_daemon_answers_for_its_workers() -> None:
    pins = PinRegistry()
    pins.workers.add(AsyncMock(return_value=decode_value(PinAnswer, encode_value(PINNED))))
    assert await pins.answer(decode_value(PinQuery, encode_value(QUERY))) == PINNED
    pins.workers.add(AsyncMock(side_effect=SILENCE))
    with pytest.raises(Unavailable):
        await pins.answer(QUERY)
