"""Writes objects that share blocks, and moves those blocks."""

import asyncio
import hashlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

from dwd.base.blocks import StoredBlock
from dwd.base.ids import BlockId, stamp_from_unix_ms
from dwd.meta.core.shard.commands import ReplaceBlock
from dwd.meta.core.shard.queries import BlockPage
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.put_batcher import PutBatcher
from dwd.objects.values import CompletedPart, CopySource, ObjectHeaders
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.fakes.waiting import until
from tests.support.objects.bodies import ADMIN, BytesBody

SIZE = 140_000


def body(key: str) -> bytes:
    return hashlib.shake_128(key.encode()).digest(SIZE - 8_000) + bytes(8_000)


async def put(node: ObjectNode, key: str, bucket: str = "bkt", **how: Any) -> None:
    how.setdefault("headers", ObjectHeaders())
    await node.service.put(ADMIN, bucket, key, BytesBody(body(key)), deadline=soon(), **how)


async def read(node: ObjectNode, key: str, **how: Any) -> bytes:
    reader = await node.service.open(ADMIN, "bkt", key, deadline=soon(), **how)
    return b"".join([chunk async for chunk in reader.chunks()])


@asynccontextmanager
async def gathered(node: ObjectNode, *keys: str, bucket: str = "bkt", **how: Any) -> AsyncIterator[list[Any]]:
    """Has the puts wait, in this order, behind that of "lone". They have all ended after the context."""
    node.shelf.gate, puts = asyncio.Event(), list[Any]()
    with (
        patch("dwd.objects.put_batcher.WAIT_SECONDS_MAX", 3_600),
        patch.object(PutBatcher, "write", autospec=True, side_effect=PutBatcher.write) as write,
    ):
        for key in ("lone", *keys):
            puts.append(node.context.tasks.spawn(put(node, key, bucket, **how), name=key))
            await until(lambda: write.call_count == len(puts))
        yield puts[1:]
        node.shelf.gate.set()
        await asyncio.wait(puts)


async def together(node: ObjectNode, *keys: str, **how: Any) -> None:
    async with gathered(node, *keys, **how) as puts:
        pass
    await asyncio.gather(*puts)


async def rows(node: ObjectNode) -> list[StoredBlock]:
    (group,) = node.meta.holders("bkt")
    page = await node.meta.read_group(group, BlockPage(first=0, last=0xFFFF), deadline=soon())
    return sorted((owned.stored for owned in page.blocks), key=lambda row: row.block)


async def move(node: ObjectNode, old: StoredBlock) -> None:
    """Under a new id; the old bytes are collected at once."""
    (group,) = node.meta.holders("bkt")
    block = BlockId(stamp_from_unix_ms(CLOCK.unix_ms()).to_bytes(8) + b"moved!" + old.block[-2:])
    node.shelf.held[block] = node.shelf.held.pop(old.block)
    await node.meta.shard(group, ReplaceBlock(old=old, new=replace(old, block=block)), deadline=soon())


SEALED = {"encryption": Encryption(mode=EncryptionMode.CLUSTER)}
COLD = {"headers": ObjectHeaders(storage_class="GLACIER")}


async def compose(node: ObjectNode, data: bytes, *ranges: tuple[int, int], bucket: str = "bkt", **how: Any) -> bytes:
    """Makes "copy" of ranges of "source", which holds `data`. Returns what it has to hold."""
    how.setdefault("headers", ObjectHeaders())
    service, source, parts = node.service, CopySource(bucket="bkt", key="source"), []
    upload = (await service.create_upload(ADMIN, bucket, "copy", checksum_kind=None, deadline=soon(), **how)).upload_id
    for number, (first, end) in enumerate(ranges, 1):
        wanted = RangeRequest(first=first, last=end - 1)
        await service.copy_part(ADMIN, source, wanted, bucket, "copy", upload, number, deadline=soon())
        parts.append(CompletedPart(number=number, etag=hashlib.md5(data[first:end]).hexdigest()))
    await service.complete_upload(ADMIN, bucket, "copy", upload, tuple(parts), deadline=soon())
    return b"".join(data[first:end] for first, end in ranges)


async def compress(node: ObjectNode, level: int) -> None:
    off = Encryption(mode=EncryptionMode.NONE)
    await node.service.set_bucket_at_rest(ADMIN, "bkt", compression=level, encryption=off, deadline=soon())
