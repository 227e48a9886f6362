"""Copies between two places of one cluster."""

from collections.abc import Sequence
from typing import cast
from weakref import WeakKeyDictionary

import pytest

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, InvalidArgument, NotFound, Unavailable
from dwd.base.units import MIB
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.jobs.kinds import JobKind
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.copy_job import CopyKind
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.transfer.remotes import Remotes
from tests.support.fakes.gateway import ALICE
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_objects import MemoryObjects
from tests.support.fakes.mirror_site import list_all
from tests.support.fakes.solo_job import carry_out
from tests.support.fakes.two_sides import fill, held, put_in_parts
from tests.support.jobs.harness import Scenario, survive
from tests.support.objects.faults import at_once

SOURCE = {"in/": b"", "in/a": b"1", "in/d/b": b"2", "inner": b"3"}
TARGET = {"out/a": b"9", "out/other": b"8"}
COPIED = {"out/a": b"1", "out/d/b": b"2", "out/other": b"8"}
ARGUMENTS = {"from": "src/in/", "to": "dst/out/"}


class Here:
    def __init__(self, clock: Clock) -> None:
        objects = MemoryObjects(clock)
        self.kind = CopyKind(BucketOpener(objects=objects, remotes=cast("Remotes", None), clock=clock))
        self.source, self.target = OwnBucket(objects, clock, "src"), OwnBucket(objects, clock, "dst")
        for bucket, contents in ((self.source, SOURCE), (self.target, TARGET)):
            at_once(objects.create_bucket(ALICE, bucket.name, deadline=clock.monotonic() + 10))
            at_once(fill(bucket, contents))


async def test_keys_get_the_other_prefix_and_parts_keep_their_etag() -> None:
    here = Here(ManualClock())
    etag = await put_in_parts(here.source, "in/big", [bytes(5 * MIB), b"end"])
    job = await carry_out(here.kind, ARGUMENTS)
    assert await held(here.target) == {**COPIED, "out/big": bytes(5 * MIB) + b"end"}
    copy = await here.target.find("out/big")
    assert copy is not None
    assert (copy.etag, job.result.startswith("3 objects")) == (etag, True)


async def test_places_are_refused_when_they_overlap_or_do_not_exist() -> None:
    kind = Here(ManualClock()).kind
    for target in ("src", "src/in/", "src/in/d/", "dst/../x"):
        with pytest.raises(InvalidArgument):
            await kind.plan({"from": "src/in/", "to": target}, force=False)
    with pytest.raises(NotFound):
        await kind.plan({"from": "src", "to": "nowhere"}, force=False)


@pytest.mark.sampled
def test_copy_is_whole_when_its_runner_dies_or_sleeps_at_any_moment() -> None:
    made: WeakKeyDictionary[JobCluster, Here] = WeakKeyDictionary()

    def kinds(node: JobNode) -> Sequence[JobKind]:
        return (made.setdefault(node.cluster, Here(node.clock)).kind,)

    def check(cluster: JobCluster, _row: JobRow) -> None:
        assert at_once(held(made[cluster].target)) == COPIED

    assert survive(Scenario(kinds=kinds, kind=CopyKind.name, arguments=ARGUMENTS, check=check, nodes=2, shards=1)) > 10


@pytest.mark.parametrize("kind", [Corrupt, Unavailable])
async def test_copy_goes_on_past_an_object_whose_blocks_are_lost(monkeypatch, kind) -> None:
    here, read = Here(ManualClock()), OwnBucket.open

    async def open_unless_lost(bucket, key, **more):
        if key == "in/a":
            raise kind("blocks.unreadable", "only 0 of 1 required fragments are available")
        return await read(bucket, key, **more)

    monkeypatch.setattr(OwnBucket, "open", open_unless_lost)
    with pytest.raises(Conflict, match="1 of 2 objects were not copied: 'a'"):
        await carry_out(here.kind, ARGUMENTS)
    assert await held(here.target) == {"out/a": b"9", "out/d/b": b"2", "out/other": b"8"}
    assert [(entry.key, entry.kind) for entry in await list_all(here.kind, ARGUMENTS)] == [("a", "differs")]
