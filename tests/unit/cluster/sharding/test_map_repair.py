"""After a quorum loss, each key goes to the newest surviving shard that covers it."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.cluster.sharding.core.map_repair import NO_JOB, find_mismatches
from dwd.cluster.sharding.map_repairer import MapRepairer
from dwd.cluster.sharding.resharder import Resharder
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.resharding.commands import REPAIR_VERSION, ShardStanding


def shard(start=b"", end=LAST, closed_for=0, version=REPAIR_VERSION):
    return ShardStanding(configuration=b"", version=version, closed_for=closed_for, start=start, end=end)


def make_map(groups, last_group, *changes):
    ranges = tuple(ShardRange(start=start, group=group) for start, group in zip((b"", b"m"), groups, strict=False))
    return ShardMap(epoch=1, ranges=ranges, reshardings=changes, last_group=last_group)


SPLIT = Resharding(id=2, job=1, parents=(1,), start=b"", cut=b"m", end=LAST, voters=(7,))
ONE, SPLITTING = make_map([1], 0), make_map([1], 3, SPLIT)
MERGING = make_map([2, 3], 4, replace(SPLIT, id=4, parents=(2, 3)))
REPAIRING = make_map([2, 9], 9, replace(SPLIT, id=8, job=NO_JOB, published=True))
LEFT, RIGHT, CLOSED = shard(end=b"m"), shard(b"m"), shard(closed_for=2)
CASES = {
    "settled": (ONE, {1: shard()}, []),
    "recorded split": (SPLITTING, {1: CLOSED, 2: LEFT}, []),
    "recorded split before closing": (SPLITTING, {1: shard()}, []),
    "recorded split whose closing is lost": (SPLITTING, {1: shard(), 2: LEFT, 3: RIGHT}, [[2, 3]]),
    "closed for a later split": (SPLITTING, {1: shard(closed_for=4)}, [[1]]),
    "only the second parent closed": (MERGING, {2: LEFT, 3: replace(RIGHT, closed_for=4)}, [[2, 3]]),
    "no children": (ONE, {1: CLOSED}, [[1]]),
    "no parent": (ONE, {2: LEFT, 3: RIGHT}, [[2, 3]]),
    "right child": (ONE, {1: CLOSED, 3: RIGHT}, [[1, 3]]),
    "grandchild": (ONE, {1: CLOSED, 2: LEFT, 5: shard(b"c", b"m")}, [[2, 5, 1]]),
    "merged child": (make_map([2, 3], 3), {2: LEFT, 3: RIGHT, 4: shard()}, [[4]]),
    "outdated half": (
        REPAIRING,
        {1: shard(closed_for=8), 2: replace(LEFT, closed_for=10), 8: LEFT, 9: RIGHT},
        [[2, 9]],
    ),
    "two cuts": (ONE, {1: CLOSED, 5: shard(b"c", b"m")}, [None]),
    "keys without a survivor": (ONE, {2: LEFT}, [None]),
    "silent child": (ONE, {1: CLOSED, 2: None}, [None]),
    "old version": (ONE, {1: replace(CLOSED, version=REPAIR_VERSION - 1)}, [None]),
}


@pytest.mark.parametrize(("shard_map", "shards", "owners"), CASES.values(), ids=CASES)
def test_newest_shard_gets_each_key_unless_the_range_cannot_be_repaired(shard_map, shards, owners):
    mismatches = find_mismatches(shard_map, set(shards), {group: state for group, state in shards.items() if state})
    assert [[owner.group for owner in m.owners] if m.is_repairable else None for m in mismatches] == owners


def test_unplaced_shard_does_not_count_as_replaced():
    shard_map = replace(ONE, last_group=9, unplaced=(5,))
    assert [shard_map.has_replaced(group) for group in (4, 5)] == [True, False]


def make_meta(shard_map):
    topology = SimpleNamespace(shard_map=shard_map)
    meta = Mock(version=lambda _: REPAIR_VERSION, control=AsyncMock(), shard=AsyncMock())
    meta.read, meta.propose_encoded = AsyncMock(return_value=topology), AsyncMock(return_value=(None, 0))
    meta.view.live_jobs, meta.freshness.explain_unfit = tuple, str
    return meta


@pytest.mark.parametrize(("parent", "is_named"), [(shard(), True), (CLOSED, False)])
async def test_replaced_parent_is_named_when_it_could_still_accept_writes(parent, is_named):
    repairer = MapRepairer(make_meta(ONE), Mock(monotonic=float), AsyncMock())
    repairer._survey = AsyncMock(return_value=({1, 2, 3}, {1: parent, 2: LEFT, 3: RIGHT}))
    report = await repairer.run(skip_ids=False)
    assert any("shard 1 was still open" in warning for warning in report.warnings) is is_named


async def test_silent_child_counts_as_unrecovered_beside_an_open_parent():
    repairer = MapRepairer(make_meta(ONE), Mock(monotonic=float), AsyncMock())
    repairer._survey = AsyncMock(return_value=({1, 2}, {1: shard()}))
    assert (await repairer.run(skip_ids=False)).unavailable == (2,)


@pytest.mark.parametrize(("kept", "is_aborted"), [({1}, True), ({1, 3}, False)])
async def test_split_without_a_job_is_aborted_unless_a_child_survived(kept, is_aborted):
    meta, order = make_meta(SPLITTING), Mock(has_kept=kept.__contains__)
    resharder = Resharder(
        node=7, host=Mock(), databases=Mock(), meta=meta, clock=Mock(monotonic=float), get_last_recovery=lambda: order
    )
    await resharder._end_if_complete_or_abandoned(SPLIT)
    assert (meta.shard.called, meta.control.called) == (is_aborted, is_aborted)
