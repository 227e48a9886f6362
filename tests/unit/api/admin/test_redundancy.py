"""What a bucket is said to hold of its promise: the sum over its shards, or that nobody can say."""

from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc.redundancy import BucketRedundancy, count_bucket_redundancy
from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import DeviceId, GroupId, LayoutEpoch, NodeId
from dwd.base.policy import Policy
from dwd.blocks.healing.walker import Survival
from dwd.blocks.placement.core.layout import LayoutDevice
from dwd.blocks.placement.core.placement import plan_layout
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.shard.queries import GetHoldings, Holding, HoldingsAnswer

LAYOUT = plan_layout(
    [LayoutDevice(device=DeviceId(n), node=NodeId(n), weight=1, zone="", rack="") for n in range(1, 7)],
    epoch=LayoutEpoch(1),
)
ONE, TWO = GroupId(1), GroupId(2)


class Answers:
    """Stands for the metadata of a cluster of two shards with one bucket, rs-4-2."""

    def __init__(self, rows: Mapping[GroupId, HoldingsAnswer | None]) -> None:
        self._rows = rows
        row = SimpleNamespace(name="b", policy=Policy(profile="rs-4-2"))
        self.view = SimpleNamespace(
            bucket={row.name: row}.get, topology=lambda: SimpleNamespace(spec=Topology, setting=lambda _: "")
        )

    def holders(self, bucket: str) -> list[GroupId]:
        assert bucket == "b"
        return [ONE, TWO]

    async def read_group(self, group: GroupId, query: GetHoldings, *, deadline: float) -> HoldingsAnswer:
        del query, deadline
        answer = self._rows[group]
        if answer is None:
            raise Unavailable("meta.no_leader", "nobody there")
        return answer


def counted(**blocks: int) -> HoldingsAnswer:
    """By scheme and missing fragments: rs_4_2__1=3 are three blocks of rs-4-2 with one missing."""
    holdings = []
    for name, count in blocks.items():
        scheme, _, missing = name.partition("__")
        holdings.append(Holding(profile=scheme.replace("_", "-"), missing=int(missing or 0), lent=False, blocks=count))
    return HoldingsAnswer(counted=True, holdings=tuple(holdings))


async def asked(rows: Mapping[GroupId, HoldingsAnswer | None], *said: Survival, bucket: str = "b") -> BucketRedundancy:
    context: Any = SimpleNamespace(
        meta=Answers(rows), topology=SimpleNamespace(layout=lambda: LAYOUT), deadline=lambda: 1e9
    )
    return await count_bucket_redundancy(context, bucket, said, silent=("n3",))


ROWS = {ONE: counted(rs_4_2=10, rs_4_2__1=2), TWO: counted(rs_3_2=4, replica_2=1)}
UP = (Survival(group=ONE, rows_tell=True), Survival(group=TWO, rows_tell=True))


async def test_rows_tell_when_every_device_is_up() -> None:
    found = await asked(ROWS, *UP)
    assert (found.unknown, found.promised, found.blocks, found.protected_blocks) == ("", 2, 17, 14)
    assert found.list_underprotected() == [(1, 3)]
    assert found.stored is not None
    assert found.stored.total() == 17


async def test_walks_tell_of_shards_whose_devices_are_down() -> None:
    found = await asked(ROWS, UP[0], Survival(group=TWO, counts={2: 1, 0: 3, -1: 1}, age_seconds=5.0))
    assert (found.blocks, found.protected_blocks, found.age_seconds) == (17, 11, 5.0)
    assert found.list_underprotected() == [(-1, 1), (0, 3), (1, 2)]


@pytest.mark.parametrize(
    ("rows", "said", "why"),
    [
        (ROWS, UP[:1], "did not respond (n3"),
        (ROWS, (UP[0], Survival(group=TWO)), "being counted"),
        ({**ROWS, TWO: None}, UP, "does not count"),
        ({**ROWS, TWO: HoldingsAnswer(counted=False, holdings=())}, UP, "does not count"),
    ],
)
async def test_what_nobody_can_say_is_unknown(
    rows: Mapping[GroupId, HoldingsAnswer | None], said: tuple[Survival, ...], why: str
) -> None:
    assert why in (await asked(rows, *said)).unknown


async def test_a_bucket_that_is_not_there_is_not_found() -> None:
    with pytest.raises(NotFound):
        await asked(ROWS, *UP, bucket="other")
