"""What lies in depots and belongs to nothing is deleted there; what a row names never is."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.meta.core.shard.queries import BlockPageAnswer
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.tiering import orphan_sweep
from dwd.objects.tiering.orphan_sweep import TierSweep
from dwd.objects.values import ObjectHeaders
from dwd.runtime.clock import SystemClock
from dwd.runtime.worker import Progress
from tests.fakes.meta_nodes import soon
from tests.fakes.tier_node import ADMIN, DELETED_MAX, TierNode, finish, tier_node
from tests.unit.objects.bodies import BytesBody

DATA = b"kept far away " * 10_000


class Passing(SystemClock):
    """The clock of the machine, so many days later."""

    days = 0

    def monotonic(self) -> float:
        return super().monotonic() + self.days * 90_000


@pytest.fixture
async def tiered(tmp_path: Path) -> AsyncIterator[TierNode]:
    """With the object "k", whose only block is on the remote."""
    async with tier_node(tmp_path) as found:
        headers = ObjectHeaders(storage_class="GLACIER")
        await found.service.put(ADMIN, "bkt", "k", BytesBody(DATA), headers=headers, deadline=soon())
        await found.settle()
        yield found


async def is_whole(at: TierNode) -> bool:
    reader = await at.service.open(ADMIN, "bkt", "k", deadline=soon())
    return b"".join([bytes(piece) async for piece in reader.chunks()]) == DATA


async def test_block_that_no_row_names_is_swept_in_the_next_pass(tiered: TierNode) -> None:
    (named,) = await tiered.keys_there()
    directory, _, name = named.rpartition("/")
    stray = f"{directory}/{name[:-1]}{'0' if name[-1] != '0' else '1'}"
    foreign = f"{directory}/notes"
    for key in (stray, foreign):
        await tiered.far.put(key, BytesBody(b"x"))
    clock = Passing()
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)
    await finish(sweep)
    assert len(await tiered.keys_there()) == 3
    clock.days = 1
    await finish(sweep)
    assert set(await tiered.keys_there()) == {named, foreign}
    assert await is_whole(tiered)


async def test_named_block_stays_when_the_server_lists_thousands_at_once(tiered: TierNode) -> None:
    (named,) = await tiered.keys_there()
    directory = named.rpartition("/")[0]
    for number in range(DELETED_MAX + 1):
        await tiered.far.put(f"{directory}/{number:032x}", BytesBody(b"x"))
    tiered.far.lavish = True
    clock = Passing()
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)
    await finish(sweep)
    clock.days = 1
    await finish(sweep)
    assert await tiered.keys_there() == (named,)
    assert await is_whole(tiered)


async def test_block_named_since_it_was_noted_survives_one_wrong_answer(
    tiered: TierNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = Passing()
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)

    async def nobodys(*_: object, **__: object) -> BlockPageAnswer:
        return BlockPageAnswer(blocks=(), more=False)

    for clock.days, named in enumerate((False, True, False)):
        with monkeypatch.context() as answers:
            if not named:
                answers.setattr(tiered.node.meta, "read_group", nobodys)
            await finish(sweep)
    assert await is_whole(tiered)


async def test_notes_of_what_went_some_other_way_make_room(tiered: TierNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(orphan_sweep, "NOTED_MAX", 1)
    (named,) = await tiered.keys_there()
    clock = Passing()
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)
    strays = [f"{named.rpartition('/')[0]}/{number:032x}" for number in range(2)]
    await tiered.far.put(strays[0], BytesBody(b"x"))
    await finish(sweep)
    await tiered.far.delete([RemoteObject(key=strays[0], size=1, etag="", modified_unix_ms=0)])
    await tiered.far.put(strays[1], BytesBody(b"x"))
    for clock.days in (3, 4):
        await finish(sweep)
    assert await tiered.keys_there() == (named,)


async def test_pass_ends_when_the_server_begins_each_listing_anew(tiered: TierNode) -> None:
    tiered.far.deaf = True
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=SystemClock())
    assert [await sweep.work() for _ in range(3)][-1] is Progress.IDLE
