"""What lies in depots and belongs to nothing is deleted there; what a row names never is."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.meta.core.shard.queries import BlockPageAnswer
from dwd.meta.shard_time import read_shard_times
from dwd.objects.tiering import orphan_sweep
from dwd.objects.tiering.orphan_sweep import TierSweep
from dwd.objects.values import ObjectHeaders
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles
from dwd.runtime.passes import PassDirectory, Passes
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.tier_node import ADMIN, DELETED_MAX, TierNode, finish, tier_node
from tests.support.objects.bodies import BytesBody

DATA = b"kept far away " * 10_000


class Passing(SystemClock):
    """The clock of the machine, so many days later."""

    days = 0

    def unix_ms(self) -> int:
        return super().unix_ms() + self.days * 90_000_000


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Passing:
    """A clock that the shards seem to follow."""
    passing = Passing()

    async def read_later(*arguments: Any, deadline: float) -> list[int]:
        return [ms + passing.days * 90_000_000 for ms in await read_shard_times(*arguments, deadline=deadline)]

    monkeypatch.setattr(orphan_sweep, "read_shard_times", read_later)
    return passing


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


async def test_block_that_no_row_names_is_swept_in_the_next_pass(tiered: TierNode, clock: Passing) -> None:
    (named,) = await tiered.keys_there()
    directory, _, name = named.rpartition("/")
    stray = f"{directory}/{name[:-1]}{'0' if name[-1] != '0' else '1'}"
    foreign = f"{directory}/notes"
    for key in (stray, foreign):
        await tiered.far.put(key, BytesBody(b"x"))
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)
    await finish(sweep)
    assert len(await tiered.keys_there()) == 3
    clock.days = 1
    await finish(sweep)
    assert set(await tiered.keys_there()) == {named, foreign}
    assert await is_whole(tiered)


async def test_named_block_stays_when_the_server_lists_thousands_at_once(tiered: TierNode, clock: Passing) -> None:
    (named,) = await tiered.keys_there()
    directory = named.rpartition("/")[0]
    for number in range(DELETED_MAX + 1):
        await tiered.far.put(f"{directory}/{number:032x}", BytesBody(b"x"))
    tiered.far.lavish = True
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)
    await finish(sweep)
    clock.days = 1
    await finish(sweep)
    assert await tiered.keys_there() == (named,)
    assert await is_whole(tiered)


async def test_block_named_since_it_was_noted_survives_one_wrong_answer(
    tiered: TierNode, clock: Passing, monkeypatch: pytest.MonkeyPatch
) -> None:
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=clock)

    async def nobodys(*_: object, **__: object) -> BlockPageAnswer:
        return BlockPageAnswer(blocks=(), more=False)

    for clock.days, named in enumerate((False, True, False)):
        with monkeypatch.context() as answers:
            if not named:
                answers.setattr(tiered.node.meta, "read_group", nobodys)
            await finish(sweep)
    assert await is_whole(tiered)


@pytest.mark.parametrize("shards_follow", [True, False])
async def test_orphan_goes_across_restarts_only_when_a_day_has_passed_in_the_shards(
    tiered: TierNode, clock: Passing, tmp_path: Path, shards_follow: bool
) -> None:
    (named,) = await tiered.keys_there()
    await tiered.far.put(f"{named.rpartition('/')[0]}/{1:032x}", BytesBody(b"x"))
    own = clock if shards_follow else Passing()
    for own.days in range(2):
        passes = Passes(own, PassDirectory(files=OsFiles(), path=tmp_path / "passes"))
        await finish(TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=own, passes=passes))
    assert len(await tiered.keys_there()) == (1 if shards_follow else 2)


async def test_pass_ends_when_the_server_begins_each_listing_anew(tiered: TierNode) -> None:
    tiered.far.deaf = True
    sweep = TierSweep(meta=tiered.node.meta, depots=tiered.depots, clock=SystemClock())
    assert [await sweep.work() for _ in range(3)][-1] is Progress.IDLE
