"""UploadPartCopy that names extents of its source, and everything that reads them afterwards."""

import asyncio
import math
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import DwError
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import MIB
from dwd.meta.core.shard.queries import GetObject
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.fakes.regions import federation
from tests.support.fakes.waiting import until
from tests.support.objects.bodies import ADMIN, BytesBody, pattern
from tests.support.objects.faults import collect
from tests.support.objects.shared_blocks import COLD, SEALED, compose, compress, move, rows

SMALL = pattern(100_000)


async def put(node: ObjectNode, data: bytes, **how: Any) -> None:
    how.setdefault("headers", ObjectHeaders())
    await node.service.put(ADMIN, "bkt", "source", BytesBody(data), deadline=soon(), **how)


async def read(node: ObjectNode, bucket: str = "bkt", **how: Any) -> bytes:
    reader = await node.service.open(ADMIN, bucket, "copy", deadline=soon(), **how)
    return b"".join([bytes(chunk) async for chunk in reader.chunks()])


@pytest.mark.parametrize("level", [0, 1])
async def test_copied_ranges_write_nothing_and_outlive_their_source(node: ObjectNode, level: int) -> None:
    data = pattern(2 * BLOCK_BYTES + 9)
    await compress(node, level)
    await put(node, data)
    wanted = await compose(node, data, (MIB + 1, 7 * MIB), (5, 2 * MIB))
    await node.service.delete(ADMIN, "bkt", "source", deadline=soon())
    assert (node.shelf.writes, await collect(node)) == (3, 1)
    opened = await node.service.open(ADMIN, "bkt", "copy", deadline=soon())
    for old in await rows(node):
        await move(node, old)
    assert b"".join([bytes(chunk) async for chunk in opened.chunks()]) == wanted
    assert await read(node, part_number=2) == data[5 : 2 * MIB]
    for edge in (2, 3 * MIB - 1, 6 * MIB - 1, len(wanted) - 2):
        for first in range(edge - 2, edge + 1):
            assert await read(node, wanted=RangeRequest(first=first, last=first + 1)) == wanted[first : first + 2]


@pytest.mark.parametrize(
    ("source", "upload", "end"),
    [
        (SEALED, {}, 90_000),
        ({}, SEALED, 90_000),
        (COLD, {}, 90_000),
        ({}, COLD, 90_000),
        ({}, {"bucket": "other"}, 90_000),
        ({}, {}, 20_000),
    ],
)
async def test_bytes_are_written_when_the_blocks_do_not_suit_the_part(
    node: ObjectNode, source: Any, upload: Any, end: int
) -> None:
    await node.service.create_bucket(ADMIN, "other", deadline=soon())
    await put(node, SMALL, **source)
    wanted = await compose(node, SMALL, (7, end), **upload)
    assert (await read(node, upload.get("bucket", "bkt")), node.shelf.writes) == (wanted, 2)


async def test_part_has_the_bytes_that_were_opened_when_its_source_is_replaced_meanwhile(node: ObjectNode) -> None:
    await put(node, SMALL)
    node.shelf.read_gate = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        copying = tasks.create_task(compose(node, SMALL, (7, 90_000)))
        await until(lambda: bool(node.shelf.reads))
        await put(node, bytes(len(SMALL)))
        node.shelf.read_gate.set()
    assert await read(node) == copying.result()


async def test_reader_does_not_follow_its_version_into_blocks_that_are_cut_otherwise(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A version that comes back from another region has its stamp and ETag, and a block for each extent."""
    await compress(node, 0)
    await put(node, SMALL)
    wanted = await compose(node, SMALL, (7, 90_000))
    opened = await node.service.open(ADMIN, "bkt", "copy", wanted=RangeRequest(first=0, last=99), deadline=soon())
    await put(node, wanted)
    old, new = [await node.meta.read(GetObject(bucket="bkt", key=key), deadline=soon()) for key in ("copy", "source")]
    monkeypatch.setattr(node.meta, "read", AsyncMock(return_value=replace(old, blocks=new.blocks)))
    monkeypatch.setattr("dwd.objects.read.AGAIN_SECONDS_MIN", math.inf)
    node.shelf.discard([old.blocks[0].owned.stored])
    with pytest.raises(DwError):
        await anext(opened.chunks())


@pytest.mark.slow
async def test_another_region_gets_the_extents_without_the_bytes_around_them(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = (site.node for site in world.sites)
        for level in (0, 1):
            data = pattern(BLOCK_BYTES + 50_000)
            await compress(eu, level)
            await put(eu, data)
            wanted = await compose(eu, data, (MIB + level, BLOCK_BYTES + 7))
            await world.converge()
            assert eu.shelf.writes == 2 * (level + 1)
            assert await read(us) == wanted
            there = await us.service.open(ADMIN, "bkt", "copy", deadline=soon())
            assert sum(placed.owned.stored.plain_length for placed in there.extents) == len(wanted)
