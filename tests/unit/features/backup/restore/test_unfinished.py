"""A restore that has placed only a part breaks no lock, and shows no older version as the current one."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.errors import s3_error
from dwd.base.errors import Conflict, DwError, PermissionDenied, Unavailable
from dwd.base.formats.classification import (
    CLASSIFICATION,
    Classification,
    DataClass,
    Hold,
    Label,
    encode_classification,
)
from dwd.base.ids import CONTROL_GROUP
from dwd.base.versions import Lock, LockMode
from dwd.features.backup.maintenance.registry import remove_repo
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.job import RestoreKind
from dwd.features.backup.restore.progress import Pending, pending_restores, status_lines
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.startup import LazyRestores
from dwd.meta.core.control.commands import BeginDeleteBucket, FinishDeleteBucket, SetBucketDocument
from dwd.meta.core.shard.restore.commands import PlaceVersions
from dwd.meta.jobs.leased import LeasedJob
from dwd.meta.jobs.runner import JobRunner
from dwd.node.gateway_workers.worker.triage import Triage
from dwd.objects.core.headers import DEFAULT
from dwd.objects.restores_port import OBJECT_LOST
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.restore_site import OWNER, Site
from tests.support.features.backup import BLOCK, HELD, keep_versions

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
async def with_locks(site: Site, fresh: Site) -> None:
    """The bucket exists in both clusters, so nothing reads through."""
    await fresh.objects.create_bucket(OWNER, "photos", deadline=soon())
    for one in (site, fresh):
        await keep_versions(one)


async def fail_restore(site: Site, *, after: int = 0) -> None:
    """Ends a restore once so many commands have placed versions."""
    propose, allowed = LeasedJob.shard, [True] * after

    async def failing(job: LeasedJob, group: Any, command: Any) -> Any:
        if isinstance(command, PlaceVersions) and not (allowed and allowed.pop()):
            raise Conflict("test.ended", "the job ends here")
        return await propose(job, group, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LeasedJob, "shard", failing)
        assert (await site.node.ended(await site.start())).error_code == "test.ended"


async def delete(site: Site, version: str, *, bypass: bool = False) -> None:
    await site.objects.delete_version(OWNER, "photos", "k", version, bypass=bypass, deadline=soon())


@pytest.mark.parametrize("state", ["running", "failed"])
async def test_lock_holds_when_its_version_is_not_placed_yet(site: Site, fresh: Site, state: str) -> None:
    governed = replace(DEFAULT, lock=Lock(mode=LockMode.GOVERNANCE, until_unix_ms=CLOCK.unix_ms() + 10**9))
    held, retained, plain = [(await site.put("k", b"1", headers=one)).version for one in (HELD, governed, DEFAULT)]
    await site.back_up()

    async def delete_all() -> None:
        for version in (held, retained):
            with pytest.raises(PermissionDenied):
                await delete(fresh, version)
        with pytest.raises(Conflict, match="bucket_not_empty"):
            await fresh.objects.delete_bucket(OWNER, "photos", deadline=soon())
        await delete(fresh, retained, bypass=True)
        for version in (retained, plain):
            await delete(fresh, version)

    if state == "running":
        async with fresh.halted_restore() as job:
            await delete_all()
    else:
        await fail_restore(fresh)
        await delete_all()
        job = await fresh.start()
    assert ((await fresh.proof(job)).spared, await fresh.get("k", version=held)) == (2, b"1")
    assert "LOCKED in the backup but were deleted during the restore: 1" in (await fresh.node.ended(job)).result


async def test_hold_on_a_class_holds_when_its_version_is_not_placed_yet(site: Site, fresh: Site) -> None:
    made = await site.put("k", b"1")
    await site.back_up()
    held = Classification(labels=(Label(data_class=DataClass.PHI),), holds=(Hold(name="c", data_class=DataClass.PHI),))
    command = SetBucketDocument(bucket="photos", kind=CLASSIFICATION, document=encode_classification(held))
    await fresh.meta.control(command, deadline=soon())
    await fail_restore(fresh)
    with pytest.raises(PermissionDenied, match="legal hold"):
        await delete(fresh, made.version)


async def test_only_deletions_of_missing_versions_wait_when_the_backup_cannot_be_asked(
    site: Site, fresh: Site, tmp_path: Path
) -> None:
    made, own = await site.put("k", b"1", headers=HELD), await fresh.put("k", b"2")
    await site.back_up()
    await fail_restore(fresh)
    fresh.parts.objects.restores.port = InstantRestores(Sources(fresh.parts))  # as on a node that has read nothing yet
    (tmp_path / "vault").rename(tmp_path / "away")
    await delete(fresh, own.version)
    with pytest.raises(Unavailable):
        await delete(fresh, made.version)


async def test_lock_holds_when_the_restore_is_queued(site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    made = await site.put("k", b"1", headers=HELD)
    await site.back_up()
    monkeypatch.setattr(JobRunner, "work", AsyncMock(return_value=Progress.IDLE))
    await fresh.start()
    with pytest.raises(PermissionDenied):
        await delete(fresh, made.version)


async def test_restore_is_proven_when_its_first_step_is_repeated_after_a_deletion(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    made, run = await site.put("k", b"1"), RestoreKind.run
    await site.back_up()

    async def repeating(kind: RestoreKind, job: LeasedJob) -> None:
        if job.step == 0:
            await run(kind, job)
            await delete(fresh, made.version)
            await site.put("later", b"2")
            await site.back_up()
        await run(kind, job)

    monkeypatch.setattr(RestoreKind, "run", repeating)
    await fresh.restore()
    assert await fresh.get("later") == b"2"


async def test_gateway_worker_leaves_a_bucket_to_the_daemon_when_its_restore_has_failed(
    site: Site, fresh: Site
) -> None:
    await site.put("k", b"1", headers=HELD)
    await site.back_up()
    triage, head = Triage(fresh.meta.view, Mock(sound={CONTROL_GROUP})), parse_head("GET", "/photos/k", {}, ())
    assert triage.can_handle_locally(head, Operation.DELETE_OBJECT)
    await fail_restore(fresh)
    assert not any(triage.can_handle_locally(head, one) for one in (Operation.DELETE_OBJECT, Operation.GET_OBJECT))


async def test_status_names_a_failed_restore_until_it_is_given_up(site: Site, fresh: Site) -> None:
    await site.put("k", b"1", headers=HELD)
    await site.back_up()
    await fail_restore(fresh)
    assert "did not finish" in "".join(status_lines(fresh.parts))
    await fresh.restore(versions="none")
    assert not list(status_lines(fresh.parts))
    await fresh.objects.delete_bucket(OWNER, "photos", deadline=soon())


async def test_plan_counts_the_locks_that_the_target_cannot_keep(site: Site) -> None:
    await site.put("k", b"1", headers=HELD)
    await site.back_up()
    await site.objects.create_bucket(OWNER, "plain", deadline=soon())
    assert "WITHOUT THEIR LOCKS" in await site.plan(bucket="photos", to_bucket="plain", versions="latest")


@pytest.mark.parametrize("deleted", [False, True])
async def test_key_shows_its_latest_version_when_the_restore_fails_among_them(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, deleted: bool
) -> None:
    monkeypatch.setattr("dwd.features.backup.restore.source.PLACEMENTS_MAX", 2)
    for number in range(6):
        await site.put("k", b"%d" % number)
    if deleted:
        await site.delete("k")
    await site.back_up()
    for _ in range(2):
        await fail_restore(fresh, after=1)
        assert await fresh.get("k") == await site.get("k")
    await fresh.restore()
    assert await fresh.rows() == await site.rows()


async def test_latest_version_comes_first_when_a_client_edits_an_older_one(site: Site, fresh: Site) -> None:
    old, _ = await site.put("k", b"old"), await site.put("k", b"new")
    await site.back_up()
    async with fresh.halted_restore(instant="true") as job:
        await fresh.objects.lock_version(OWNER, "photos", "k", version=old.version, hold=True, deadline=soon())
        assert (await fresh.rows())[0] == (await site.rows())[0]
    await fresh.proof(job)


async def test_key_is_lost_when_its_latest_version_was_saved_without_bytes(site: Site, fresh: Site) -> None:
    old, _ = await site.put("k", b"old"), await site.put("k", BLOCK)
    gone = site.shelf.held.popitem()
    await site.node.run("backup.run", policy="all")
    assert (await fresh.node.ended(await fresh.start())).error_code == "restore.incomplete"
    assert (await fresh.try_get("k"), await fresh.get("k", version=old.version)) == (OBJECT_LOST, b"old")
    site.shelf.held.update([gone])
    await site.back_up()
    await fresh.restore()
    assert await fresh.get("k") == BLOCK


async def test_lock_holds_when_the_restore_starts_during_the_deletion(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    made, unplaced = await site.put("k", b"1", headers=HELD), LazyRestores.unplaced
    await site.back_up()
    jobs = []

    async def overtaken(*arguments: Any, deadline: float) -> Any:
        found = await unplaced(*arguments, deadline=deadline)
        jobs.append(await halted.enter_async_context(fresh.halted_restore()))
        return found

    monkeypatch.setattr(LazyRestores, "unplaced", overtaken)
    async with AsyncExitStack() as halted:
        await delete(fresh, made.version)
    assert ((await fresh.proof(jobs[0])).spared, await fresh.get("k")) == (0, b"1")


async def test_marker_and_older_version_of_a_locked_bucket_do_not_count_as_missing(site: Site) -> None:
    made = await site.put("k", b"1")
    marker = await site.objects.delete(OWNER, "photos", "k", deadline=soon())
    for one in (made.version, marker.version):
        await delete(site, one)
    assert not await site.rows()


@pytest.mark.parametrize("state", ["queued", "failed"])
async def test_archive_is_read_once_when_that_takes_longer_than_a_deletion_waits(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, state: str
) -> None:
    made = await site.put("k", b"1", headers=HELD)
    await site.back_up()
    if state == "failed":
        await fail_restore(fresh)
    else:
        monkeypatch.setattr(JobRunner, "work", AsyncMock(return_value=Progress.IDLE))
        await fresh.start()
    fresh.parts.objects.restores.port = InstantRestores(sources := Sources(fresh.parts))
    view, reads = SalvageReader.view, list[object]()

    async def outlasting(*arguments: Any) -> Any:
        reads.append(arguments)
        first.cancel()
        return await view(*arguments)

    monkeypatch.setattr(SalvageReader, "view", outlasting)
    async with asyncio.TaskGroup() as group:
        first = group.create_task(delete(fresh, made.version))
    for _ in range(2):
        with pytest.raises(PermissionDenied):
            await delete(fresh, made.version)
        sources.forget_ended()  # as whenever any job makes progress
    assert len(reads) == 1


@pytest.mark.parametrize("pending", [False, True])
async def test_restore_is_given_up_when_its_backup_cannot_be_read(
    site: Site, fresh: Site, tmp_path: Path, pending: bool
) -> None:
    await site.put("k", b"1", headers=HELD)
    await site.back_up()
    if pending:
        await pending_restores(fresh.parts).put("vault", Pending(nodes=1, command="", begun=True))
    else:
        await fail_restore(fresh)
    (tmp_path / "vault").rename(tmp_path / "away")
    for other in ({}, {"versions": "none", "accounts": "true"}, {"versions": "none", "bucket": "other"}):
        with pytest.raises(DwError):
            await fresh.plan(**other)
    assert "abandoned" in (await fresh.node.ended(await fresh.start(versions="none"))).result
    assert not list(status_lines(fresh.parts))
    await fresh.objects.delete_bucket(OWNER, "photos", deadline=soon())
    with pytest.raises(DwError):
        await fresh.plan(versions="none")


@pytest.mark.parametrize("step", ["requested_view", "plan_restore"])
async def test_restore_is_not_given_up_for_a_fault_of_the_cluster(site: Site, fresh: Site, step, monkeypatch) -> None:
    await site.put("k", b"1")
    await site.back_up()
    await fail_restore(fresh)
    monkeypatch.setattr(
        f"dwd.features.backup.restore.job.{step}", AsyncMock(side_effect=Unavailable("meta.no_leader", "none"))
    )
    with pytest.raises(Unavailable):
        await fresh.plan(versions="none")


async def test_deletion_is_refused_when_only_a_later_backup_has_the_version(site: Site, fresh: Site) -> None:
    await site.put("k", b"1")
    await site.back_up()
    await fail_restore(fresh)
    later = await site.put("k", b"2")
    await site.back_up()
    with pytest.raises(Unavailable, match="newer than the backup"):
        await delete(fresh, later.version)
    assert ((await fresh.proof(await fresh.start())).spared, await fresh.get("k")) == (0, b"2")


@pytest.mark.parametrize("caller_dies", [False, True])
async def test_bucket_stays_when_a_restore_starts_just_before_its_deletion_begins(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch, caller_dies: bool
) -> None:
    await site.put("k", b"1", headers=HELD)
    await site.back_up()
    control = fresh.meta.control

    async def overtaken(command: Any, **options: Any) -> Any:
        if isinstance(command, BeginDeleteBucket) and not command.epoch:
            await fail_restore(fresh)
        return await control(command, **options)

    monkeypatch.setattr(fresh.meta, "control", overtaken)
    if caller_dies:
        begun = await overtaken(BeginDeleteBucket(name="photos"), deadline=soon())
        deletion = fresh.meta.delete_bucket("photos", begun_under=begun.count, deadline=soon())
    else:
        deletion = fresh.objects.delete_bucket(OWNER, "photos", deadline=soon())
    with pytest.raises(Conflict, match="its restore has not finished"):
        await deletion
    assert ((await fresh.restore()).spared, await fresh.get("k")) == (0, b"1")


async def test_restore_makes_the_bucket_again_when_it_starts_just_before_a_deletion_ends(
    site: Site, fresh: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.put("k", b"1", headers=HELD)
    await site.back_up()
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.01)
    tried, settle = asyncio.Event(), RestoreKind._restore_control_state

    async def settling(*arguments: Any) -> None:
        try:
            await settle(*arguments)
        finally:
            tried.set()

    monkeypatch.setattr(RestoreKind, "_restore_control_state", settling)
    begun = await fresh.meta.control(BeginDeleteBucket(name="photos"), deadline=soon())
    job = await fresh.start()
    await tried.wait()
    await fresh.meta.control(FinishDeleteBucket(name="photos", epoch=begun.count), deadline=soon())
    assert ((await fresh.proof(job)).spared, await fresh.get("k")) == (0, b"1")


async def test_deletions_are_refused_when_the_repository_is_detached(site: Site, fresh: Site) -> None:
    made = await site.put("k", b"1", headers=HELD)
    await site.back_up()
    await fail_restore(fresh)
    await remove_repo(fresh.parts, "vault")
    fresh.parts.objects.restores.port = InstantRestores(Sources(fresh.parts))
    with pytest.raises(Unavailable, match="--versions none") as refusal:
        await delete(fresh, made.version)
    assert (s3_error(refusal.value).status, bool(s3_error(refusal.value).message)) == (503, False)
    with pytest.raises(Unavailable, match="--versions none"):
        await fresh.objects.delete_bucket(OWNER, "photos", deadline=soon())
    await fresh.attach(site)
    with pytest.raises(PermissionDenied):
        await delete(fresh, made.version)
    await remove_repo(fresh.parts, "vault")
    assert "abandoned" in (await fresh.node.ended(await fresh.start(versions="none"))).result
    await fresh.objects.delete_bucket(OWNER, "photos", deadline=soon())
