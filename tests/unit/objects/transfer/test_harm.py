"""Whatever happens to the node that runs an import: every object arrives, and a late runner replaces nothing."""

from collections.abc import Sequence
from weakref import WeakKeyDictionary

import pytest

from dwd.base.errors import Conflict
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.jobs.kinds import JobKind
from dwd.objects.transfer.copier import Copier
from dwd.objects.transfer.import_job import ImportKind
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.two_sides import TwoSides, fill, held
from tests.support.jobs.harness import Scenario, survive
from tests.support.objects.faults import at_once

ARGUMENTS = {"remote": "aws", "there": "src", "here": "dst"}
OBJECTS = {f"k{number}": b"%d" % number for number in range(5)}
_sides: WeakKeyDictionary[JobCluster, TwoSides] = WeakKeyDictionary()


def sides_of(cluster: JobCluster) -> TwoSides:
    if cluster not in _sides:
        made = _sides[cluster] = TwoSides(cluster.clock)
        at_once(made.open())
        at_once(fill(made.far, OBJECTS))
    return _sides[cluster]


def kinds(node: JobNode) -> Sequence[JobKind]:
    return (ImportKind(sides_of(node.cluster)),)  # type: ignore[arg-type]


def check(cluster: JobCluster, row: JobRow) -> None:
    sides = sides_of(cluster)
    assert at_once(held(sides.near)) == OBJECTS
    assert sides.ours._buckets["dst"].uploads == {}
    assert row.result.startswith("5 objects")


@pytest.mark.sampled
def test_import_ends_once_and_whole_when_its_runner_dies_or_sleeps_at_any_moment() -> None:
    scenario = Scenario(kinds=kinds, kind=ImportKind.name, arguments=ARGUMENTS, check=check)
    assert survive(scenario) > 10


async def test_late_copy_replaces_nothing() -> None:
    sides = await TwoSides(ManualClock()).open()
    await fill(sides.far, {"k": b"source's", "other": b"source's"})
    await fill(sides.near, {"k": b"first", "other": b"first"})
    wanted, there = await sides.far.find("k"), await sides.near.find("k")
    assert wanted is not None
    await fill(sides.near, {"k": b"a user's"})

    async def passing(_count: int) -> None: ...

    copier = Copier(sides.far, sides.near, passing=passing, uploads={})
    for seen in (there, None):
        with pytest.raises(Conflict) as refused:
            await copier.copy(wanted, seen)
        assert refused.value.code == "remote.changed"
    assert (await held(sides.near))["k"] == b"a user's"
