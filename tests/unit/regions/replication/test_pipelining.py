"""Blocks and pages that are in flight together, between two regions in one process."""

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from dwd.base.errors import Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.base.regions import RegionState
from dwd.meta.codec import decode_value, encode_value
from dwd.regions.replication import object_replicator, receiver, send_window
from dwd.regions.replication.delegation import Delegates
from dwd.regions.replication.messages import Offer, OfferPiece, SendBlock
from dwd.regions.replication.sender import Sender
from dwd.regions.replication.throttle import Throttle
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.regions import World, federation
from tests.support.fakes.short_blocks import SHORT_BYTES, force_short_blocks
from tests.support.fakes.waiting import until

BLOCKS, WINDOW = 20, 5
BODY = os.urandom(BLOCKS * SHORT_BYTES)
CUT = Unavailable("federation.unreachable", "the link broke")


@pytest.fixture
async def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    force_short_blocks(monkeypatch)
    monkeypatch.setattr(send_window, "REQUESTS_MAX", WINDOW)
    async with federation(tmp_path, "eu", "us") as made:
        yield made


def list_pieces(world: World) -> list[OfferPiece]:
    return [request for _, _, request in world.wires.carried if isinstance(request, OfferPiece)]


async def fill_window(world: World) -> asyncio.Future[None]:
    """Holds back the fourth block until the future is done. Returns once the blocks that overtook it are written."""
    eu, us = world.sites
    handlers, gate = world.wires.ends["us"]._handlers, asyncio.Future[None]()
    other_node = receiver.Receiver(us.node.context, Mock()).receive_piece
    nodes = (handlers[OfferPiece], other_node)

    async def receive(sender, offer):
        number = offer.within // SHORT_BYTES
        if number == 3 and not gate.done():
            await gate
        return await nodes[number // 2 % 2](sender, offer)

    handlers[OfferPiece] = receive
    await eu.put("k", BODY)
    await until(lambda: us.node.shelf.writes == 3 + WINDOW - 1)
    return gate


async def test_small_changes_overtake_a_full_window_and_reordered_blocks_are_sent_once(world: World) -> None:
    eu, us = world.sites
    gate = await fill_window(world)
    await eu.put("small", b"x")
    await world.eventually(lambda: us.get("small"))
    assert len(list_pieces(world)) == 3 + WINDOW
    gate.set_result(None)
    await world.converge()
    assert (await us.get("k"), len(list_pieces(world))) == (BODY, BLOCKS)


async def test_only_the_window_is_sent_again_when_the_link_is_cut_while_it_is_full(world: World) -> None:
    _, us = world.sites
    (await fill_window(world)).set_exception(CUT)
    await world.converge()
    assert await us.get("k") == BODY
    assert (len(list_pieces(world)), len(us.node.shelf.held)) == (BLOCKS + WINDOW, BLOCKS)


async def test_no_block_follows_the_window_when_the_region_is_fenced(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = world.sites
    gate = await fill_window(world)
    monkeypatch.setattr(object_replicator, "awaited_count", Mock())
    gate.set_result(None)
    await until(eu.parts.sender.get_route_errors)
    assert (await us.get("k"), len(list_pieces(world))) == (None, 3 + WINDOW)


async def test_no_block_follows_the_window_while_the_worker_is_paused(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = world.sites
    gate = await fill_window(world)
    monkeypatch.setattr("dwd.regions.replication.sender.PAUSED_SECONDS", 0)
    eu.workers.pause(Sender.name)
    await until(eu.parts.sender._is_paused)
    gate.set_result(None)
    await asyncio.wait(eu.parts.sender._running.values())
    assert (await us.get("k"), len(list_pieces(world))) == (None, 3 + WINDOW)
    eu.workers.resume(Sender.name)
    await world.converge()
    assert (await us.get("k"), len(list_pieces(world))) == (BODY, BLOCKS)


async def test_other_nodes_send_blocks_unless_they_fail(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = world.sites
    monkeypatch.setattr(object_replicator, "BYTES_MIN", 0)
    monkeypatch.setattr(object_replicator, "DELEGATED_BYTES_MIN", 0)
    own, healthy, dead = range(3)
    row, called = eu.meta.view.topology().nodes[0], []
    rows = [replace(row, node=node) for node in range(3)]

    async def call(node, order):
        called.append(node)
        if node == dead:
            raise Unavailable("rpc.unreachable", "the node has died")
        return await eu.parts.sender.send_for_leader(decode_value(SendBlock, encode_value(order)))

    view = Mock(topology=lambda: SimpleNamespace(nodes=rows))
    eu.parts.sender.delegates = Delegates(node=own, view=view, call=call, clock=CLOCK)
    await eu.put("k", BODY)
    await world.converge()
    assert (await us.get("k"), len(list_pieces(world))) == (BODY, BLOCKS)
    assert sorted(called) == [healthy] * (BLOCKS // 2) + [dead]


async def test_cursor_does_not_pass_a_lost_page_when_later_pages_arrive(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us = world.sites
    for module in ("dwd.meta.core.shard.replication.read", "dwd.regions.replication.send_queues"):
        monkeypatch.setattr(f"{module}.STEP_ROWS", 1)
    handlers, gate = world.wires.ends["us"]._handlers, asyncio.Future[None]()
    take, cursor = handlers[Offer], eu.rows("SELECT cursor FROM feeds")

    async def receive(sender, offer):
        if offer.versions[0].slot.key == "a" and not gate.done():
            await gate
        return await take(sender, offer)

    handlers[Offer] = receive
    eu.workers.pause(Sender.name)
    for key in "abc":
        await eu.put(key, b"x")
    eu.workers.resume(Sender.name)
    await world.eventually(lambda: us.get("c"))
    assert (eu.rows("SELECT cursor FROM feeds"), eu.parts.sender.get_route_errors()) == (cursor, {})
    gate.set_exception(CUT)
    await world.converge()
    assert await us.get("a") == b"x"


async def test_blocks_that_wait_for_a_bandwidth_limit_are_not_sent_after_a_pause(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, _ = world.sites
    paused = asyncio.Event()

    async def admit(_throttle, _region, size):
        if size:
            for module in ("object_replicator", "sender"):
                monkeypatch.setattr(f"dwd.regions.replication.{module}.HALTED", frozenset(RegionState))
            paused.set()

    monkeypatch.setattr(Throttle, "admit", admit)
    await eu.put("k", BODY)
    await until(lambda: paused.is_set() and not eu.parts.sender._running)
    assert not list_pieces(world)


async def test_large_version_is_offered_only_twice_before_its_blocks(world: World) -> None:
    eu, _ = world.sites
    await eu.put("k", bytes(BLOCK_BYTES + 1))
    await until(lambda: list_pieces(world))
    kinds = [type(request) for _, _, request in world.wires.carried]
    assert kinds[: kinds.index(OfferPiece)].count(Offer) == 2
