"""Stores objects in one shard, and changes the storage classes of their blocks."""

from typing import Any

from dwd.base.blocks import StoredBlock
from dwd.base.ids import BlockId
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.commands import Moved, MoveVersions, PutObject
from dwd.meta.core.shard.queries import BucketBlocks, HeadObject
from tests.support.fakes.meta_group import Group
from tests.support.meta.versions import put

OFF = Versioning.OFF


def put_blocks(key: str, *blocks: StoredBlock, **changes: Any) -> Any:
    length = sum(one.length for one in blocks)
    return put(key, inline=None, size=length, blocks=blocks, versioning=OFF, **changes)


def classes(shard: Group) -> dict[BlockId, str]:
    return {one.stored.block: one.storage_class for one in shard.ask(BucketBlocks(bucket="b")).blocks}


def move(shard: Group, *keys: str, to: str = "GLACIER") -> int:
    moved = []
    for key in keys:
        row = shard.ask(HeadObject(bucket="b", key=key)).object
        assert row is not None
        moved.append(Moved(key=key, version=NULL_VERSION, seen=row.changed, headers=to.encode()))
    return shard.send(MoveVersions(bucket="b", bucket_epoch=1, storage_class=to, versions=tuple(moved))).count


def put_inline(key: str = "k", data: bytes = b"sealed", **changes: Any) -> PutObject:
    facts: dict[str, Any] = {"bucket": "b", "key": key, "bucket_epoch": 1, "size": len(data), "etag": "e-" + key}
    return PutObject(**{**facts, "inline": data, **changes})
