"""Injects faults into uploads, gateways and imports."""

from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import replace
from enum import Enum
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import DwError, OutcomeUnknown, Unavailable
from dwd.base.ids import Stamp, stamp_from_unix_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import Drain, ExpireAbandoned
from dwd.meta.core.shard.queries import GcPage
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.meta.trash.client import Trash
from dwd.objects.service import ObjectService
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.object_node import ObjectNode


def failing(monkeypatch: pytest.MonkeyPatch, command: type[Any], error: DwError, *, after: bool = False) -> list[Any]:
    """Proposals of `command` fail: before they reach the log, or once they took effect. Returns what was proposed."""
    seen: list[Any] = []
    proposing = MetaClient.keyed

    async def keyed(self: MetaClient, wanted: Any, **options: Any) -> Receipt:
        seen.append(wanted)
        if not isinstance(wanted, command):
            return await proposing(self, wanted, **options)
        if after:
            await proposing(self, wanted, **options)
        raise error

    monkeypatch.setattr(MetaClient, "keyed", keyed)
    return seen


FAR = stamp_from_unix_ms(1 << 45)


class Harm(Enum):
    """What happens to a gateway at a change that it makes."""

    DIES_BEFORE = "it dies before"
    DIES_AFTER = "it dies after, so nobody hears of it"
    REFUSED = "it is refused, and tidies up"
    UNANSWERED = "it is done, and the answer lost"


class Gateway:
    """A gateway that meets `harm` at its change number `at`. Stands for its `meta` and its `blocks`."""

    def __init__(self, node: ObjectNode, harm: Harm, at: int) -> None:
        self._node, self._harm, self._left = node, harm, at
        self.dead = self.struck = False
        part: Any = self
        blocks: Any = SimpleNamespace(read=node.shelf.read, write=self.write, discard=self.discard)
        self.service = ObjectService(replace(node.context, meta=part, blocks=blocks))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._node.meta, name)

    async def keyed(self, *arguments: Any, **more: Any) -> Any:
        return await self._change(lambda: self._node.meta.keyed(*arguments, **more))

    async def shard(self, *arguments: Any, **more: Any) -> Any:
        return await self._change(lambda: self._node.meta.shard(*arguments, **more))

    async def write(self, *arguments: Any, **more: Any) -> Any:
        return await self._change(lambda: self._node.shelf.write(*arguments, **more))

    def discard(self, blocks: Any) -> None:
        if not self.dead:
            self._node.shelf.discard(blocks)

    async def _change(self, make: Callable[[], Awaitable[Any]]) -> Any:
        if self.dead:
            raise Unavailable("test.dead", "the gateway is dead")
        self._left -= 1
        if self._left != -1:
            return await make()
        self.struck, self.dead = True, self._harm in {Harm.DIES_BEFORE, Harm.DIES_AFTER}
        if self._harm in {Harm.DIES_BEFORE, Harm.REFUSED}:
            raise Unavailable("test.refused", "nothing was changed")
        await make()
        raise OutcomeUnknown("test.unanswered", "nobody knows")


async def collect(node: ObjectNode) -> int:
    """Empties the trash, collects what dead gateways left and all garbage, and returns the number of blocks."""
    await node.meta.shard(SHARD, ExpireAbandoned(lists_before=FAR, uploads_before=FAR, limit=100), deadline=soon())
    await Trash(node.meta, node.context.clock).purge(DropTrash())
    while (await node.meta.shard(SHARD, Drain(limit=100), deadline=soon())).more:
        pass
    rows = (await node.meta.read_group(SHARD, GcPage(before=Stamp(FAR), limit=1_000), deadline=soon())).rows
    node.shelf.discard([row.stored for row in rows if row.stored.block in node.shelf.held])
    return len(rows)


def at_once(work: Coroutine[Any, Any, Any]) -> Any:
    """The result of what awaits nobody."""
    try:
        work.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("it waits")
