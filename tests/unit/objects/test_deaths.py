"""A node dies before and after each block and each command of a change, and then every collector runs.

The key is as before the change or as after it, the change can be made again, and no block is left once the key is gone.
`tests/integration/test_deaths.py` does the like to a real process.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any

import pytest

from dwd.base.errors import NotFound, OutcomeUnknown, Unavailable
from dwd.base.versions import Versioning
from dwd.meta.core.shard import uploads
from dwd.objects import upload
from dwd.objects.core.chunker import Chunker
from dwd.objects.core.lifecycle_rules import Rule, When
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.lifecycle import scanner
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.service import ObjectService
from dwd.objects.values import CompletedPart, CopySource, ObjectHeaders, VersionRequest
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.objects.bodies import ADMIN, BytesBody, pattern
from tests.support.objects.faults import Gateway, Harm, collect
from tests.support.objects.lifecycle import LaterClock, finish, put, rule
from tests.support.objects.shared_blocks import rows

BLOCK = 20_000
"""More than rides in a command."""
OLDER, OLD, NEW = b"o" * BLOCK, pattern(2 * BLOCK), pattern(2 * BLOCK + 1)[::-1]
KEY = (ADMIN, "bkt", "k")
State = list[bytes | None]
"""The versions of the key, newest first. None is a delete marker."""
BEFORE: State = [OLD, OLDER]


@dataclass
class Story:
    """Changes to a key that is as BEFORE, with the version names `names`."""

    node: ObjectNode
    names: list[str]

    async def put(self, through: Gateway) -> None:
        await through.service.put(*KEY, BytesBody(NEW), headers=ObjectHeaders(), deadline=soon())

    async def multipart(self, through: Gateway) -> None:
        service = through.service
        begun = await self._begin(service)
        again = await service.put_part(*KEY, begun, 1, BytesBody(NEW), deadline=soon())
        source, wanted = CopySource(bucket="bkt", key="k"), RangeRequest(first=7, last=29_999)
        copied = await service.copy_part(ADMIN, source, wanted, "bkt", "k", begun, 2, deadline=soon())
        parts = tuple(CompletedPart(number=part.number, etag=part.etag) for part in (again, copied))
        await service.complete_upload(*KEY, begun, parts, deadline=soon())

    async def abort(self, through: Gateway) -> None:
        await through.service.abort_upload(*KEY, await self._begin(self.node.service), deadline=soon())

    async def delete(self, through: Gateway) -> None:
        await through.service.delete(*KEY, deadline=soon())

    async def delete_version(self, through: Gateway) -> None:
        await through.service.delete_version(*KEY, self.names[0], deadline=soon())

    async def expire(self, through: Any) -> None:
        await self._by_rule(through, expires=When(days=1))

    async def expire_noncurrent(self, through: Any) -> None:
        await self._by_rule(through, noncurrent_days=1)

    async def _by_rule(self, through: Any, **what: Any) -> None:
        clock = LaterClock()
        clock.days = 3
        await rule(self.node, Rule(id=self.names[0], **what))
        await finish(LifecycleWorker(meta=through, clock=clock))

    async def _begin(self, service: ObjectService) -> str:
        begun = await service.create_upload(*KEY, headers=ObjectHeaders(), checksum_kind=None, deadline=soon())
        await service.put_part(*KEY, begun.upload_id, 1, BytesBody(b"first"), deadline=soon())
        return begun.upload_id


async def read(node: ObjectNode, version: str) -> bytes:
    reader = await node.service.open(*KEY, version=version, deadline=soon())
    return b"".join([bytes(chunk) async for chunk in reader.chunks()])


async def versions(node: ObjectNode) -> dict[str, bytes | None]:
    """Reads every version, and checks that a plain read gets the newest."""
    page = await node.service.list_versions(ADMIN, VersionRequest(bucket="bkt"), deadline=soon())
    found = {one.object.version: None if one.marker else await read(node, one.object.version) for one in page.versions}
    current = None
    with suppress(NotFound):
        current = await read(node, "")
    assert current == next(iter(found.values()), None)
    return found


async def collected(node: ObjectNode) -> State:
    """Returns what is left after the collector, and after the sweep for blocks that have no row."""
    await collect(node)
    node.shelf.held = {row.block: node.shelf.held[row.block] for row in await rows(node)}
    return list((await versions(node)).values())


@pytest.mark.slow
@pytest.mark.parametrize("harm", [Harm.DIES_BEFORE, Harm.DIES_AFTER])
@pytest.mark.parametrize(
    ("change", "steps", "after"),
    [
        (Story.put, 5, [NEW, *BEFORE]),
        (Story.multipart, 10, [NEW + OLD[7:30_000], *BEFORE]),
        (Story.abort, 1, BEFORE),
        (Story.delete, 1, [None, *BEFORE]),
        (Story.delete_version, 1, [OLDER]),
        (Story.expire, 2, [None, *BEFORE]),
        (Story.expire_noncurrent, 2, [OLD]),
    ],
)
async def test_nothing_is_lost_resurrected_or_leaked_when_a_node_dies_at_any_step(
    node: ObjectNode,
    monkeypatch: pytest.MonkeyPatch,
    harm: Harm,
    change: Callable[[Story, Gateway], Awaitable[None]],
    steps: int,
    after: State,
) -> None:
    monkeypatch.setattr(upload, "Chunker", partial(Chunker, BLOCK))
    monkeypatch.setattr(upload, "WHOLE_BYTES_MAX", BLOCK)
    monkeypatch.setattr(upload, "STAGE_EVERY_BLOCKS", 2)
    monkeypatch.setattr(uploads, "PART_BYTES_MIN", 1)
    monkeypatch.setattr(scanner, "PAGE", 1)
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    for at in count():
        for data in (OLDER, OLD):
            await put(node, "k", data)
        story, dying = Story(node, list(await versions(node))), Gateway(node, harm, at)
        try:
            await change(story, dying)
        except Unavailable, OutcomeUnknown:
            assert dying.dead
            if await collected(node) == BEFORE:
                await change(story, Gateway(node, harm, at=-1))
        assert await collected(node) == after, at
        for name in reversed(await versions(node)):
            await node.service.delete_version(*KEY, name, deadline=soon())
        assert (await collected(node), node.shelf.held) == ([], {}), at
        if not dying.struck:
            assert at >= steps
            return
