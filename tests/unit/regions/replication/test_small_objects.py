"""A backlog of small objects, which travel many in a request and share blocks where they arrive."""

import asyncio
import os
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.meta.core.shard.replication import inbound
from dwd.regions.replication import object_replicator, send_queues
from dwd.regions.replication.messages import Offer
from dwd.regions.replication.sender import Sender
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import INLINE_BYTES_MAX
from tests.support.fakes.regions import BUCKET, USER, federation
from tests.support.fakes.waiting import until

SIZE = INLINE_BYTES_MAX + 1_000
BODIES = {f"k{number}": os.urandom(SIZE) for number in (7, 2, 9, 0, 5, 3, 8, 1, 6, 4)}


@pytest.fixture
async def world(tmp_path: Path):
    async with federation(tmp_path, "eu", "us") as made:
        await made.sites[0].workers.remove(Sender.name)
        yield made


async def write(world):
    for key, body in BODIES.items():
        await world.sites[0].put(key, body)


async def deliver(world):
    eu = world.sites[0]
    eu.workers.add(eu.parts.sender)
    await world.converge()


async def read_all(site):
    return {key: await site.get(key) for key in BODIES}


def list_requests(world):
    """Returns the keys of each request that carried blocks."""
    offers = [request for _, _, request in world.wires.carried if isinstance(request, Offer)]
    return [keys for offer in offers if (keys := [one.slot.key for one in offer.versions if one.block])]


@pytest.mark.usefixtures("no_trash")
async def test_small_objects_share_a_request_and_a_block_and_can_be_deleted_singly(world):
    eu, us = world.sites
    await write(world)
    await deliver(world)
    assert list_requests(world) == [list(BODIES)]
    assert len(us.node.shelf.held) == 2  # the first does not wait for the others
    await eu.delete("k9")
    await world.converge()
    assert await read_all(us) == BODIES | {"k9": None}
    assert us.rows("SELECT length - live FROM bundles") == [(SIZE,)]


async def test_objects_are_sent_in_the_order_of_their_writes_although_the_feed_has_another(world):
    eu = world.sites[0]
    await write(world)
    for key in sorted(BODIES):
        await eu.objects.describe(USER, BUCKET, key, lambda headers: replace(headers, tags={"a": "b"}), deadline=soon())
    await deliver(world)
    assert list_requests(world) == [list(BODIES)]


async def test_a_request_is_bounded_by_bytes(world, monkeypatch):
    monkeypatch.setattr(object_replicator, "BATCH_BYTES_MAX", 4 * SIZE)
    await write(world)
    await deliver(world)
    assert sorted(map(len, list_requests(world))) == [2, 4, 4]
    assert await read_all(world.sites[1]) == BODIES


async def test_objects_that_share_a_block_are_read_with_one_read(world):
    eu, us = world.sites
    await asyncio.gather(*(eu.put(key, body) for key, body in BODIES.items()))
    assert len(eu.node.shelf.held) < len(BODIES)
    await deliver(world)
    assert len(eu.node.shelf.reads) == len(eu.node.shelf.held)
    assert await read_all(us) == BODIES


async def test_an_unreadable_block_holds_back_only_its_own_object(world):
    eu, us = world.sites
    await write(world)
    block, data = eu.node.shelf.held.popitem()
    eu.workers.add(eu.parts.sender)
    await until(lambda: eu.rows("SELECT key, reason != '' FROM debts") == [(b"k4", 1)])
    assert await read_all(us) == BODIES | {"k4": None}
    eu.node.shelf.held[block] = data
    await world.converge()
    assert await read_all(us) == BODIES


async def test_bytes_that_are_damaged_on_the_way_are_not_stored(world):
    eu, us = world.sites

    def damage(_source, _target, request):
        if not isinstance(request, Offer):
            return request
        return replace(
            request,
            versions=tuple(
                replace(one, block=replace(one.block, data=bytes(SIZE))) if one.block and one.slot.key == "k5" else one
                for one in request.versions
            ),
        )

    world.wires.meddle = damage
    await write(world)
    eu.workers.add(eu.parts.sender)
    await until(lambda: eu.rows("SELECT key, reason != '' FROM debts") == [(b"k5", 1)])
    assert await read_all(us) == BODIES | {"k5": None}


async def test_a_shard_that_refuses_shared_blocks_gets_a_block_for_each_object(world, monkeypatch):
    us = world.sites[1]
    monkeypatch.setattr(inbound, "BATCHES_VERSION", 1_000)
    await write(world)
    await deliver(world)
    assert await read_all(us) == BODIES
    assert (len(us.node.shelf.held), len(us.node.shelf.discarded)) == (len(BODIES), 1)


@pytest.mark.parametrize(("client_sends_ms", "offers"), [(0, 2), (3_600_000, 3)])
async def test_old_objects_are_not_offered_again_before_their_bytes(world, monkeypatch, client_sends_ms, offers):
    monkeypatch.setattr(send_queues, "CLIENT_SENDS_MS", client_sends_ms)
    await write(world)
    await deliver(world)
    sent = [request for source, _, request in world.wires.carried if isinstance(request, Offer) and source == "eu"]
    assert len(sent) == offers
