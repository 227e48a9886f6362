"""A restore repairs what cannot be read, and one that is started again revives nothing that clients deleted."""

import os
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import PermissionDenied, SafetyRefused
from dwd.base.formats.classification import (
    CLASSIFICATION,
    Classification,
    DataClass,
    Hold,
    Label,
    encode_classification,
)
from dwd.base.ids import JobId
from dwd.base.versions import Lock, LockMode
from dwd.features.backup.restore import attempts
from dwd.features.backup.restore.verifier import RestoreVerifier
from dwd.features.backup.restore.version_writer import VersionWriter
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.core.shard.restore.commands import InspectVersions
from dwd.meta.core.shard.restore.trackers import DELETIONS_ONLY
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.core.headers import DEFAULT
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import CLOCK, SHARD, soon
from tests.support.fakes.regions import later
from tests.support.fakes.restore_site import OWNER, Site
from tests.support.features.backup import BLOCK, SEALED, failed_restore, keep_versions, upload
from tests.support.jobs.on_real_node import kill_at_each_change

pytestmark = pytest.mark.slow


async def is_watched(site: Site, job: JobId) -> bool:
    query = InspectVersions(job=JobId(DELETIONS_ONLY + job), bucket="photos", sought=())
    return (await site.meta.read_group(SHARD, query, deadline=soon())).watching


@pytest.mark.parametrize("locked", [False, True])
async def test_unreadable_versions_are_repaired_in_place(site: Site, locked: bool) -> None:
    lock, large = Lock(mode=LockMode.COMPLIANCE, until_unix_ms=CLOCK.unix_ms() + 10**9), os.urandom(50_000)
    if locked:
        await keep_versions(site)
    made = await site.put("k", BLOCK, encryption=SEALED, headers=replace(DEFAULT, lock=lock) if locked else DEFAULT)
    await upload(site, "parts", large)
    await site.back_up()
    rows = await site.rows()
    site.shelf.held.clear()

    proof = await site.restore()

    assert (proof.repaired, proof.proven, proof.restored_root) == (2, 2, proof.saved_root)
    assert (await site.get("k"), await site.get("parts"), await site.rows()) == (BLOCK, large, rows)
    if locked:
        with pytest.raises(PermissionDenied):
            await site.objects.delete_version(OWNER, "photos", "k", made.version, deadline=soon())
    assert (await site.restore()).repaired == 0


async def test_repair_keeps_a_hold_that_was_placed_after_the_backup(site: Site) -> None:
    await keep_versions(site)
    made = await site.put("k", BLOCK)
    await site.back_up()
    await site.objects.lock_version(OWNER, "photos", "k", version=made.version, hold=True, deadline=soon())
    rows = await site.rows()
    site.shelf.held.clear()
    proof = await site.restore()
    assert (proof.repaired, proof.kept, await site.get("k"), await site.rows()) == (1, 1, BLOCK, rows)


async def test_shard_refuses_a_repair_that_would_change_the_lock(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep_versions(site)
    await site.put("k", BLOCK, headers=replace(DEFAULT, lock=Lock(hold=True)))
    await site.back_up()
    rows, repair = await site.rows(), VersionWriter.repair
    site.shelf.held.clear()
    monkeypatch.setattr(
        VersionWriter,
        "repair",
        lambda self, item: repair(self, replace(item, content=replace(item.content, lock=Lock()))),
    )
    assert "rejected the repair" in (await site.node.ended(await site.start())).error
    assert await site.rows() == rows


async def test_restore_that_is_started_again_leaves_what_clients_did(site: Site, fresh: Site) -> None:
    keys = ("deleted", "rewritten", "stays")
    for key in keys:
        await site.put(key, b"saved")
    await site.objects.create_bucket(OWNER, "gone", deadline=soon())
    await site.back_up()
    first = await failed_restore(fresh)
    await later()
    await fresh.delete("deleted")
    await fresh.put("rewritten", b"client")
    await fresh.objects.delete_bucket(OWNER, "gone", deadline=soon())
    assert "STAY DELETED: 1" in await fresh.plan()
    await failed_restore(fresh, overwrite="true")

    proof = await fresh.restore(overwrite="true")

    assert [await fresh.get(key) for key in keys] == [None, b"client", b"saved"]
    assert (proof.spared, fresh.meta.view.bucket("gone"), await is_watched(fresh, first)) == (1, None, False)
    await fresh.restore()  # that one has finished, so this is a new restore
    assert await fresh.get("deleted") == b"saved"


async def test_second_attempt_repairs_and_revives_nothing_when_its_runner_is_killed_at_each_change(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.put("rotten", BLOCK)
    await site.put("deleted", b"saved")
    await site.back_up()
    first = await failed_restore(site)
    await site.delete("deleted")
    site.shelf.held.clear()
    kills = kill_at_each_change(monkeypatch, site.node, "backup.restore")
    await site.restore()
    assert (await site.get("rotten"), await site.get("deleted"), await is_watched(site, first)) == (BLOCK, None, False)
    assert len(kills) > 30


async def test_fresh_restore_brings_back_what_was_deleted_since_an_unfinished_one(site: Site) -> None:
    await site.put("k", b"saved")
    await site.back_up()
    await failed_restore(site)
    await site.delete("k")
    await site.restore(fresh="true")
    assert await site.get("k") == b"saved"


async def test_deletion_counts_while_the_job_is_queued(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.put("k", b"saved")
    await site.back_up()
    with monkeypatch.context() as patch:
        patch.setattr(JobRunner, "work", AsyncMock(return_value=Progress.IDLE))
        job = await site.start()
        await site.delete("k")
    site.node.workers.wake(JobRunner.name)
    assert ((await site.proof(job)).spared, await site.get("k")) == (1, None)


async def test_unfinished_drill_is_forgotten_in_the_end(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.put("k", b"saved")
    await site.back_up()
    job, sweeper = await failed_restore(site, drill="true"), attempts.AttemptSweeper(site.parts)
    await sweeper.work()
    assert await is_watched(site, job)
    monkeypatch.setattr(attempts, "KEPT_DAYS", -1)
    await sweeper.work()
    assert (await is_watched(site, job), site.meta.view.has_records(attempts.KIND)) == (False, False)


async def noted(site: Site, *jobs: JobId) -> int:
    """Returns how many rows the shard keeps for these restores."""
    trackers = [JobId(above + job) for job in jobs for above in (0, DELETIONS_ONLY)]
    queries = [InspectVersions(job=one, bucket="", sought=(), count_up_to=99) for one in trackers]
    return sum([(await site.meta.read_group(SHARD, one, deadline=soon())).noted for one in queries])


async def test_failed_restores_cost_a_write_no_row_and_a_deletion_one(site: Site) -> None:
    await site.put("k", b"saved")
    await site.back_up()
    jobs = [await failed_restore(site) for _ in range(2)]
    await site.put("before the sweep", b"1")
    await attempts.AttemptSweeper(site.parts).work()
    await site.put("after it", b"1")
    assert await noted(site, *jobs) == 0
    await site.delete("k")
    assert await noted(site, *jobs) == 1


@pytest.mark.parametrize("limit", ["DELETIONS_MAX", "RESTORES_MAX"])
async def test_restore_needs_fresh_when_its_tracker_was_past_a_limit(
    site: Site, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    await site.put("k", b"saved")
    await site.back_up()
    job = await failed_restore(site)
    await site.delete("k")
    for allowed in (1, 0):
        monkeypatch.setattr(attempts, limit, allowed)
        await attempts.AttemptSweeper(site.parts).work()
        assert await noted(site, job) == allowed
    with pytest.raises(SafetyRefused, match="no longer tracked"):
        await site.start()
    await site.restore(fresh="true")
    assert (await site.get("k"), site.meta.view.has_records(attempts.KIND)) == (b"saved", False)


async def test_bucket_made_between_two_attempts_gets_none_of_the_saved_settings(site: Site, fresh: Site) -> None:
    await site.objects.create_bucket(OWNER, "again", deadline=soon())
    await site.objects.set_document(OWNER, "again", "cors", b"saved", deadline=soon())
    await site.put("k", b"saved")
    await site.back_up()
    await failed_restore(fresh)
    await later()
    await fresh.objects.delete_bucket(OWNER, "again", deadline=soon())
    await fresh.objects.create_bucket(OWNER, "again", deadline=soon())
    await later()
    await fresh.restore()
    assert "cors" not in fresh.meta.view.documents("again")


async def test_restored_bucket_keeps_a_hold_for_all_buckets_to_itself(site: Site) -> None:
    holds = (Hold(name="case", data_class=DataClass.PHI, everywhere=True),)
    document = encode_classification(Classification(labels=(Label(data_class=DataClass.PHI),), holds=holds))
    await site.put("k", b"saved")
    await site.meta.control(SetBucketDocument(bucket="photos", kind=CLASSIFICATION, document=document), deadline=soon())
    await site.back_up()
    await site.restore(bucket="photos", to_bucket="copy")
    assert [(one.name, one.everywhere) for one in site.meta.view.classification("copy").holds] == [("case", False)]


async def test_deletions_stay_known_when_the_last_check_of_a_restore_fails(site: Site, fresh: Site) -> None:
    await site.put("k", b"saved")
    await site.back_up()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RestoreVerifier, "prove", AsyncMock(side_effect=lambda _items, proof: proof))
        assert (await fresh.node.ended(await fresh.start())).error_code == "restore.unproven"
    await fresh.delete("k")
    await fresh.restore()
    assert await fresh.get("k") is None
