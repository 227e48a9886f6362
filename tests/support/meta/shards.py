"""A metadata client over several shards."""

from itertools import product
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from dwd.base.ids import GroupId
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import ShardRange, shard_key
from dwd.meta.core.control.shard_map import ShardMap
from dwd.meta.view import ControlView
from tests.support.fakes.meta_group import Group

PLAIN = {"".join(letters) for count in (1, 2, 3) for letters in product("at/z", repeat=count)}
KEYS = sorted(PLAIN | {"ä", "t/€", "😀"})
STARTS = {
    2: (b"", shard_key("b", "t")),
    3: (b"", shard_key("b", "t/"), shard_key("b", "t/t")),
    4: (b"", shard_key("a", "z"), shard_key("b", "tz/"), shard_key("c", "")),
}


class Shards:
    """Groups 1 and up with the ranges of STARTS, reached without Raft."""

    def __init__(self, root: Path, starts: tuple[bytes, ...]) -> None:
        ranges = tuple(ShardRange(start=start, group=GroupId(at + 1)) for at, start in enumerate(starts))
        self.groups = {r.group: Group(root / f"shard-{r.group}", r.group) for r in ranges}
        self.asked: list[GroupId] = []
        topology = SimpleNamespace(shard_map=ShardMap(epoch=1, ranges=ranges), nodes=())  # type: ignore[arg-type]
        self.client: Any = MetaClient.__new__(MetaClient)
        self.client.view = ControlView.__new__(ControlView)
        self.client.view._starts = None
        self.client.view.topology = lambda: topology
        self.client._router = self.client._proposer = self

    async def answer(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        self.asked.append(group)
        return self.groups[group].ask(query)

    async def propose(self, group: GroupId, command: Any, *, deadline: float) -> Any:
        return self.groups[group].send(command)

    def close(self) -> None:
        for group in self.groups.values():
            group.close()
