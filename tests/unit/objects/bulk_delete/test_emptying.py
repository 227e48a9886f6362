"""Emptying on the real object service: what goes, what stays, and what readers see meanwhile."""

from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.ids import GroupId, JobId, job_name
from dwd.base.versions import Lock, LockMode, Versioning
from dwd.meta.core.control.commands import FinishJob, LeaseJob
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import DeleteVersions, ShardCommand
from dwd.objects.bodies import GivenBody
from dwd.objects.bulk_delete.core.spec import DELETE, EMPTY
from dwd.objects.bulk_delete.job import EmptyingKind
from dwd.objects.values import Caller, ListRequest, ObjectHeaders, VersionRequest
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.solo_job import SoloJob
from tests.support.features.classification import start_restore

U = Caller(user="u", access_key="k", admin=True)
Hook = Callable[[ShardCommand], Awaitable[None]]


class Job(SoloJob):
    """Its proposals take effect. `after` sees each of them."""

    node: ObjectNode
    after: Hook | None = None

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt:
        receipt = await self.node.meta.shard(group, command, deadline=soon())
        if self.after is not None:
            await self.after(command)
        return receipt


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ObjectNode]:
    monkeypatch.setattr("dwd.objects.bulk_delete.listing.PAGE", 3)
    monkeypatch.setattr("dwd.objects.bulk_delete.listing.GLANCE_PAGES", 2)
    async with object_node(tmp_path) as made:
        await made.service.create_bucket(U, "bkt", deadline=soon())
        yield made


async def put(node: ObjectNode, *keys: str, lock: Lock | None = None, data: bytes = b"x") -> None:
    for key in keys:
        await node.service.put(U, "bkt", key, GivenBody(data), headers=ObjectHeaders(lock=lock), deadline=soon())


async def versions(node: ObjectNode) -> list[str]:
    page = await node.service.list_versions(U, VersionRequest(bucket="bkt"), deadline=soon())
    return [one.object.key + ("!" if one.marker else "") for one in page.versions]


async def keep_versions(node: ObjectNode) -> None:
    await node.service.set_versioning(U, "bkt", Versioning.ENABLED, deadline=soon())


async def planned(node: ObjectNode, **more: str) -> tuple[EmptyingKind, Job]:
    kind, arguments = EmptyingKind(DELETE if more else EMPTY, node.meta, CLOCK), {"bucket": "bkt", **more}
    job = Job(await kind.plan(arguments, force=False), arguments)
    job.node = node
    return kind, job


async def run(node: ObjectNode, after: Hook | None = None, **more: str) -> Job:
    kind, job = await planned(node, **more)
    job.after = after
    await kind.run(job)
    await kind.verify(job)
    return job


async def test_bucket_can_be_deleted_when_it_had_versions_markers_and_uploads(node: ObjectNode) -> None:
    await put(node, "a", "b", data=bytes(40_000))
    await keep_versions(node)
    await put(node, "a", "a", "a", "a", "c", "d")
    await node.service.delete(U, "bkt", "c", deadline=soon())
    for _ in range(4):
        await node.service.create_upload(U, "bkt", "u", headers=ObjectHeaders(), checksum_kind=None, deadline=soon())
    job = await run(node)
    assert (job.plan.total, job.plan.unit) == (9, "versions")
    assert await versions(node) == []
    assert (await node.service.list_uploads(U, "bkt", deadline=soon())).uploads == ()
    await node.service.delete_bucket(U, "bkt", deadline=soon())


async def test_no_earlier_version_shows_when_a_key_spans_pages(node: ObjectNode) -> None:
    await keep_versions(node)
    await put(node, *["a"] * 7, *["b"] * 5, data=b"old")
    await put(node, "a", data=b"latest")
    await node.service.delete(U, "bkt", "b", deadline=soon())

    async def look(_command: ShardCommand) -> None:
        page = await node.service.list(U, ListRequest(bucket="bkt"), deadline=soon())
        assert [(one.key, one.size) for one in page.objects] in ([("a", 6)], [])

    await run(node, look)
    assert await versions(node) == []


async def test_what_is_written_after_the_start_stays(node: ObjectNode) -> None:
    await put(node, *"abcdefg")
    written: list[ShardCommand] = []

    async def write(command: ShardCommand) -> None:
        if isinstance(command, DeleteVersions) and not written:
            written.append(command)
            await put(node, "a", "g", "z")

    job = await run(node, write)
    await node.meta.shard(node.meta.view.group_of("bkt", "a"), written[0], deadline=soon())  # it comes again, late
    assert await versions(node) == ["a", "g", "z"]
    assert job.result.endswith("3 were written during the job and were kept")


async def test_locked_versions_stay_hidden_and_are_named(node: ObjectNode) -> None:
    await keep_versions(node)
    await node.service.set_document(U, "bkt", OBJECT_LOCK, b"enabled", deadline=soon())
    await put(node, "held", lock=Lock(hold=True))
    await put(node, "kept", lock=Lock(mode=LockMode.GOVERNANCE, until_unix_ms=CLOCK.unix_ms() + 3_600_000))
    await put(node, "a", "held", "z")
    await node.service.delete(U, "bkt", "kept", deadline=soon())
    with pytest.raises(Conflict, match=r"except 3 versions.*'held' is under legal hold; 'kept' is under gov"):
        await run(node)
    assert await versions(node) == ["held", "kept!", "kept"]


async def test_prefix_gets_markers_unless_all_versions_are_asked_for(node: ObjectNode) -> None:
    await keep_versions(node)
    await put(node, "o", "p/1", "p/1", "p/2", "p/3", "p/4", "p0")
    await run(node, prefix="p/")
    assert await versions(node) == ["o", "p/1!", "p/1", "p/1", "p/2!", "p/2", "p/3!", "p/3", "p/4!", "p/4", "p0"]
    job = await run(node, prefix="p/", versions="all")
    assert (job.plan.total, job.total) == (0, 9), "the job counts what planning could not"
    assert await versions(node) == ["o", "p0"]


async def test_nothing_goes_when_the_bucket_was_made_anew_before_the_job_ran(node: ObjectNode) -> None:
    kind, job = await planned(node)
    await node.service.delete_bucket(U, "bkt", deadline=soon())
    with pytest.raises(NotFound):
        await kind.run(job)
    await node.service.create_bucket(U, "bkt", deadline=soon())
    await put(node, "new")
    job.cursor = b""
    with pytest.raises(Conflict, match="re-created"):
        await kind.run(job)
    assert await versions(node) == ["new"]


async def test_bad_arguments_are_refused(node: ObjectNode) -> None:
    for more in ({"prefix": ""}, {"prefix": "p", "versions": "some"}, {"prefix": "p", "pace": "-1"}, {"key": "k"}):
        with pytest.raises(InvalidArgument):
            await planned(node, **more)


@pytest.mark.parametrize("seeding", [False, True])
async def test_job_waits_for_older_objects_and_spares_what_is_written_meanwhile(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch, *, seeding: bool
) -> None:
    async def arrive(_seconds: float) -> None:
        monkeypatch.undo()
        assert await versions(node) == ["old"]
        await put(node, "new")
        lease = LeaseJob(job=restore, node=node.meta.view.topology().nodes[0].node, lease_ms=10_000)
        epoch = (await node.meta.control(lease, deadline=soon())).count
        await node.meta.control(FinishJob(job=restore, epoch=epoch, state=JobState.DONE), deadline=soon())

    await put(node, "old")
    await start_restore(node, bucket="bkt", to_bucket="other")
    restore = await start_restore(node, bucket="other" if seeding else "bkt")
    kind, job = await planned(node)
    job.id = JobId(restore + 1)
    await start_restore(node)
    monkeypatch.setattr(job, "wait", arrive)
    if seeding:
        monkeypatch.setattr("dwd.objects.bulk_delete.walk.is_seeding", lambda *_: True)
    await kind.run(job)
    assert [("regions" if seeding else job_name(restore)) in one for one in job.blockers] == [True]
    assert await versions(node) == ["new"]
