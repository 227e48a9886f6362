"""Blocks that a backup's hold shared during a move follow their object once the hold has let go."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.versions import NULL_VERSION
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.changelog.commands import SetHold, TrimHistory
from dwd.meta.core.shard.commands import (
    CopyInsideShard,
    DeleteObject,
    Drain,
    DueRestores,
    Moved,
    MoveVersions,
    StageBlocks,
)
from dwd.meta.core.shard.queries import HeadObject
from dwd.objects.core.headers import DEFAULT, encode_headers
from dwd.objects.lifecycle.restores import RestoreWorker
from tests.support.fakes.meta_group import Group, block
from tests.support.fakes.meta_nodes import CLOCK, SHARD
from tests.support.meta.blocks import classes, put_blocks


async def work(shard: Group) -> None:
    meta: Any = SimpleNamespace(
        shards=lambda: [SHARD],
        leads=lambda _: True,
        position=lambda _: 1,
        view=SimpleNamespace(bucket=lambda _: SimpleNamespace(epoch=1)),
        read_group=AsyncMock(side_effect=lambda _group, query, **_: shard.ask(query)),
        shard=AsyncMock(side_effect=lambda _group, command, **_: shard.send(command)),
    )
    await RestoreWorker(meta=meta, clock=CLOCK).work()
    shard.send(Drain(limit=10))


@pytest.mark.parametrize("staged", [0, 9])
@pytest.mark.parametrize(("version", "copies", "expected"), [(19, "a", "GLACIER"), (19, "ab", ""), (18, "a", "")])
async def test_blocks_follow_when_only_the_hold_shared_them(
    tmp_path: Path, staged: int, version: int, copies: str, expected: str
) -> None:
    with closing(Group(tmp_path)) as shard:
        for step in range(shard.machine.version(), version):
            shard.send(SetVersion(version=step + 1))
        shard.send(SetHold(hold="h", bucket="", prefix="", bytes_max=1 << 30))
        if staged:
            shard.send(StageBlocks(bucket="b", key="k", bucket_epoch=1, staged=staged, position=0, blocks=(block(2),)))
        shard.send(replace(put_blocks("k", block(1), etag="e"), staged=staged, size=200 if staged else 100))
        for key in copies:
            shard.send(
                CopyInsideShard(bucket="b", key=key, bucket_epoch=1, source_bucket="b", source_key="k", source_etag="e")
            )
        shard.send(DeleteObject(bucket="b", key="k", bucket_epoch=1))
        seen = shard.ask(HeadObject(bucket="b", key="a")).object.changed
        headers = encode_headers(replace(DEFAULT, storage_class="GLACIER"))
        moved = (Moved(key="a", version=NULL_VERSION, seen=seen, headers=headers),)
        stamp = shard.send(MoveVersions(bucket="b", bucket_epoch=1, storage_class="GLACIER", versions=moved)).stamp
        await work(shard)
        assert classes(shard)[block(1).block] == ""

        shard.send(put_blocks("other", block(3)))  # the history of a busy shard is never empty
        shard.send(DeleteObject(bucket="b", key="other", bucket_epoch=1))
        shard.send(TrimHistory(hold="h", through=stamp))
        await work(shard)

        assert classes(shard)[block(1).block] == expected
        shard.send(TrimHistory(hold="h", through=1 << 62))
        assert not shard.ask(DueRestores(before_unix_ms=1 << 60)).restored
