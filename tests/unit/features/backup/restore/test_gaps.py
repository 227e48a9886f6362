"""While a bucket lacks objects because of a restore, a listing or a "not found" is right, or it fails."""

import json
import shlex
import shutil
from unittest.mock import AsyncMock

import pytest

from dwd.api.rest.core.problems import build_problem_document
from dwd.api.s3.errors import s3_error
from dwd.base import gates
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied, Unavailable
from dwd.base.versions import Versioning
from dwd.features.backup.api.repositories import _describe_backup
from dwd.features.backup.capture.tree_builder import TreeBuilder
from dwd.features.backup.restore import attempts, job
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.outcome import describe_incomplete_restores
from dwd.features.backup.restore.progress import Pending, pending_restores, status_lines
from dwd.features.backup.restore.sources import Sources
from dwd.meta import restore_targets
from dwd.meta.core.control.job_rows import JobState, JobWish
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.jobs.runner import JobRunner
from dwd.objects import versions
from dwd.objects.access.stored_format import POLICY
from dwd.objects.completeness import is_being_filled, require_listable_prefix
from dwd.objects.documents import store_document
from dwd.objects.restores_port import NOT_HERE_YET, OBJECT_LOST
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.transfer.own_versions import OwnVersions
from dwd.objects.values import Caller, ListRequest, ObjectHeaders, Precondition
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.restore_site import OWNER
from tests.support.fakes.two_sides import held
from tests.support.features.restore_gaps import (
    count_versions,
    fail_restore_at,
    listed,
    lose,
    outcome,
    save,
    stop_restore,
)

pytestmark = pytest.mark.slow

STRANGER = Caller(user="stranger", access_key="s", admin=False)
IF_ABSENT = Precondition(if_none_match=("*",))


@pytest.mark.parametrize("is_new", [True, False])
async def test_running_restore_fails_only_the_answers_that_it_would_change(site, fresh, is_new):
    await save(site, "a/1", "b")
    if not is_new:
        await fresh.objects.create_bucket(OWNER, "photos", deadline=soon())
    async with fresh.halted_restore() as running:
        await fresh.put("c/own", b"own")
        assert await fresh.try_get("b") == (b"saved" if is_new else NOT_HERE_YET)
        assert await fresh.get("never") is None
        assert await outcome(listed(fresh)) == await outcome(count_versions(fresh)) == NOT_HERE_YET
        assert await listed(fresh, prefix="c/") == await listed(fresh, after="b") == ["c/own"]
        with pytest.raises(Conflict if is_new else Unavailable):
            await fresh.put("b", b"second", precondition=IF_ABSENT)
        await fresh.put("new", b"first", precondition=IF_ABSENT)
        await fresh.delete("a/1")
        assert (await fresh.get("a/1"), await listed(fresh, prefix="a/")) == (None, [])
    await fresh.proof(running)
    assert await listed(fresh) == ["b", "c/own", "new"]
    assert not fresh.meta.view.restore_targets().includes("photos")


async def test_stopped_restore_fails_answers_until_it_is_abandoned(site, fresh, monkeypatch):
    await save(site, "a", "b/1", "b/2", "c")
    await stop_restore(fresh, after=2)
    monkeypatch.setattr(attempts, "KEPT_DAYS", -1)
    monkeypatch.setattr(attempts, "RESTORES_MAX", 0)  # its deletions are no longer tracked either
    for _ in range(2):
        await attempts.AttemptSweeper(fresh.parts).work()
    assert (await fresh.get("a"), await fresh.try_get("c")) == (b"saved", NOT_HERE_YET)
    assert await listed(fresh, limit=1) == ["a"]
    assert await outcome(listed(fresh, prefix="b/")) == await outcome(listed(fresh, delimiter="/")) == NOT_HERE_YET
    await fresh.put("c", b"own")
    assert await listed(fresh, delimiter="/") == ["a", "b/", "c"]
    row = fresh.meta.view.bucket("photos")
    scan = require_listable_prefix(fresh.parts.objects, row, "", with_versions=False, deadline=soon())
    assert (await outcome(scan), is_being_filled(fresh.meta.view, "photos")) == (NOT_HERE_YET, True)
    await fresh.restore(versions="none")
    assert (await listed(fresh), await fresh.get("b/2")) == (["a", "b/1", "c"], None)
    assert not is_being_filled(fresh.meta.view, "photos")


async def test_restore_under_another_prefix_concerns_only_that(site):
    await save(site, "in/a")
    await stop_restore(site, bucket="photos", prefix_map="in/=out dir/")
    assert await site.try_get("out dir/a") == await outcome(listed(site)) == NOT_HERE_YET
    assert (await listed(site, prefix="in"), await site.get("out dir/b")) == (["in/a"], None)
    (line,) = status_lines(site.parts)
    assert shlex.split(line.split("`")[1])[3:] == [
        "--bucket",
        "photos",
        "--prefix-map",
        "in/=out dir/",
        "--versions",
        "none",
    ]


async def test_page_includes_what_is_restored_while_it_is_checked(site, fresh, monkeypatch):
    await save(site, "a")
    await stop_restore(fresh)
    check = InstantRestores.require_complete

    async def finish_first(*arguments, **options):
        await fresh.restore()
        await check(*arguments, **options)

    monkeypatch.setattr(InstantRestores, "require_complete", finish_first)
    assert await listed(fresh) == ["a"]


async def test_missing_old_version_fails_only_requests_for_versions(site, fresh):
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    old = await site.put("k", b"old")
    await save(site, "k")
    await stop_restore(fresh, after=1)
    assert (await listed(fresh), await fresh.get("k")) == (["k"], b"saved")
    assert await outcome(count_versions(fresh)) == await fresh.try_get("k", version=old.version) == NOT_HERE_YET


async def test_bucket_is_not_denied_before_the_restore_has_created_it(site, fresh, monkeypatch):
    await save(site, "k")
    await pending_restores(fresh.parts).put("vault", Pending(nodes=1, command="dwctl restore vault"))
    for is_queued in (False, True):
        assert await fresh.try_get("k") == NOT_HERE_YET
        assert await outcome(fresh.objects.list_bucket_page(OWNER, deadline=soon())) == NOT_HERE_YET
        if not is_queued:
            monkeypatch.setattr(JobRunner, "work", AsyncMock(return_value=Progress.IDLE))
            await fresh.start()
            await pending_restores(fresh.parts).remove("vault")


async def test_bucket_that_takes_the_name_of_a_deleted_target_is_complete(site):
    await save(site, "k")
    await stop_restore(site, bucket="photos", to_bucket="copy")
    await site.objects.delete_bucket(OWNER, "copy", deadline=soon())
    with pytest.raises(NotFound):
        await site.objects.list(OWNER, ListRequest(bucket="copy"), deadline=soon())
    await site.objects.create_bucket(OWNER, "copy", deadline=soon())
    assert await site.get("k", "copy") is None


async def test_backup_fails_while_a_restore_is_unfinished(site):
    await save(site, "k")
    await site.delete("k")
    await stop_restore(site)
    assert (await site.node.run("backup.run", policy="all")).error_code == "backup.incomplete"


async def test_restore_is_refused_when_too_many_are_open(site, monkeypatch):
    await save(site, "k")
    monkeypatch.setattr(job, "GAPS_MAX", 1)
    await stop_restore(site, bucket="photos", to_bucket="copy")
    with pytest.raises(Conflict, match="too_many"):
        await site.start()
    await site.restore(bucket="photos", to_bucket="copy")


@pytest.mark.parametrize("versioning", [Versioning.OFF, Versioning.ENABLED])
async def test_lost_object_is_an_error_until_it_is_rewritten_deleted_or_accepted(site, fresh, tmp_path, versioning):
    if versioning is Versioning.ENABLED:
        await site.objects.set_versioning(OWNER, "photos", versioning, deadline=soon())
    await save(site, "a", "b", "kept", "z")
    await lose(site, fresh, tmp_path / "vault", "b", "c", "y")
    shutil.copytree(tmp_path / "good", tmp_path / "vault", dirs_exist_ok=True)  # a repair restores nothing
    await attempts.AttemptSweeper(fresh.parts).work()
    assert [await fresh.try_get(key) for key in "abcdy"] == [b"saved", OBJECT_LOST, OBJECT_LOST, None, OBJECT_LOST]
    assert await outcome(listed(fresh)) == await outcome(fresh.put("b", b"", precondition=IF_ABSENT)) == OBJECT_LOST
    await fresh.put("b", b"rewritten")
    for key in ("c", "kept"):
        await fresh.delete(key)
    assert [await fresh.get(key) for key in ("b", "c", "kept")] == [b"rewritten", None, None]
    assert (await listed(fresh, limit=1), await outcome(listed(fresh))) == (["a"], OBJECT_LOST)
    assert "did not finish" not in "".join(status_lines(fresh.parts))
    await fresh.restore(versions="none")
    assert (await listed(fresh), await fresh.get("y")) == (["a", "b", "z"], None)


async def test_deleted_object_is_not_called_lost_without_a_tracker(site, fresh, tmp_path, monkeypatch):
    monkeypatch.setattr(gates, "LOSS_TRACKERS", 99)
    await save(site, "b")
    await lose(site, fresh, tmp_path / "vault", "a", "c")
    await fresh.delete("b")
    assert [await fresh.try_get(key) for key in "abc"] == [OBJECT_LOST, None, OBJECT_LOST]


async def test_loss_is_not_forgotten_when_the_repository_is_away(site, fresh, tmp_path):
    await lose(site, fresh, tmp_path / "vault", "k")
    fresh.parts.objects.restores.port = InstantRestores(Sources(fresh.parts))
    (tmp_path / "vault").rename(tmp_path / "away")
    assert (await fresh.try_get("k"), await fresh.get("z")) == (OBJECT_LOST, None)


async def test_any_key_may_be_lost_where_names_are_lost(site, fresh, tmp_path):
    await save(site, "a")
    await lose(site, fresh, tmp_path / "vault", "m", pattern="trees/*.root")
    assert await fresh.try_get("m") == await outcome(listed(fresh)) == OBJECT_LOST
    await fresh.delete("m")
    assert await fresh.get("m") is None


async def test_loss_is_explained_only_to_those_who_may_know_the_object(site, fresh, tmp_path):
    await lose(site, fresh, tmp_path / "vault", "k")
    with pytest.raises(PermissionDenied):
        await fresh.objects.open(STRANGER, "photos", "k", deadline=soon())
    with pytest.raises(PermissionDenied):
        await versions.update_headers(fresh.parts.objects, STRANGER, "photos", "k", lambda old: old, deadline=soon())
    with pytest.raises(DwError) as raised:
        await fresh.get("k")
    answer, problem = s3_error(raised.value), build_problem_document(raised.value, "r", for_operator=False)
    assert (answer.code, answer.status, answer.message, problem["status"]) == ("ObjectLost", 503, "", 503)
    assert "object 'k' was lost in restore" in problem["detail"]


async def test_backup_fails_when_a_restore_ends_only_after_its_cut(site, monkeypatch):
    await save(site, "k")
    await site.delete("k")
    await stop_restore(site)
    repack = TreeBuilder.repack

    async def finish_restore(builder):
        await site.restore(backup="b1")
        return await repack(builder)

    with monkeypatch.context() as patch:
        patch.setattr(TreeBuilder, "repack", finish_restore)
        row = await site.node.run("backup.run", policy="all")
    assert (row.error_code, await site.get("k")) == ("backup.incomplete", b"saved")
    await site.back_up()


async def test_backup_names_a_known_loss(site, fresh, tmp_path):
    await lose(site, fresh, tmp_path / "vault", "k")
    await fresh.add_repository(tmp_path / "next", "next")
    row = await fresh.node.run("backup.run", policy="all")
    assert row.state is JobState.DONE
    assert "It lacks the objects that restore j" in row.result


async def cancel_restore(site, **arguments):
    async with site.halted_restore(**arguments) as running:
        await site.parts.jobs.ask(running, JobWish.CANCEL, deadline=soon())
    assert (await site.node.ended(running)).state is JobState.CANCELLED


@pytest.mark.parametrize("place", [{}, {"bucket": "photos", "to_bucket": "copy"}])
async def test_cancelled_restore_ends_when_another_has_filled_its_target(site, fresh, place):
    await save(site, "good")
    await save(site, "mistake")
    await cancel_restore(fresh, **place)
    await fresh.restore(backup="b1", bucket="photos", prefix="g", to_bucket=place.get("to_bucket", ""))
    bucket = place.get("to_bucket", "photos")
    assert is_being_filled(fresh.meta.view, bucket)
    assert (
        "replaces the unfinished restore j" in (await fresh.node.ended(await fresh.start(backup="b1", **place))).result
    )
    assert not fresh.meta.view.restore_targets().includes(bucket)
    assert not list(status_lines(fresh.parts))


async def test_failed_restore_ends_only_when_a_state_that_is_no_older_has_filled_its_target(site, fresh):
    await save(site, "a")
    await save(site, "b")
    await stop_restore(fresh, bucket="photos")
    await fresh.restore(backup="b1")
    assert await fresh.try_get("b") == NOT_HERE_YET
    await fresh.restore(backup="b2")
    assert not fresh.meta.view.restore_targets().includes("photos")


async def test_cancelled_restore_stays_open_when_the_other_backup_lacks_its_bucket(site, fresh):
    await save(site, "a")
    await cancel_restore(fresh, bucket="photos", to_bucket="copy")
    await fresh.restore()
    assert await fresh.try_get("a", bucket="copy") == NOT_HERE_YET


@pytest.mark.parametrize("versions", ["conflicts", "none"])
async def test_gap_outlasts_a_restore_of_conflicts_and_a_failed_attempt_to_abandon(site, fresh, monkeypatch, versions):
    await save(site, "k")
    await stop_restore(fresh)
    if versions == "none":
        monkeypatch.setattr(job, "execute_commands", AsyncMock(side_effect=Conflict("test.ended", "it ends here")))
    await fresh.node.ended(await fresh.start(versions=versions))
    monkeypatch.setattr(attempts, "KEPT_DAYS", -1)
    for _ in range(2):
        await attempts.AttemptSweeper(fresh.parts).work()
    assert await fresh.try_get("k") == NOT_HERE_YET


@pytest.mark.parametrize("arguments", [{"damaged": "true"}, {"versions": "none"}, {"versions": "conflicts"}])
async def test_failed_restore_that_fills_nothing_blocks_nothing(site, monkeypatch, arguments):
    await save(site, "k")
    monkeypatch.setattr(job, "plan_restore", AsyncMock(return_value=JobPlan(steps=(job.BEGIN, job.SETTINGS))))
    monkeypatch.setattr(job, "execute_commands", AsyncMock(side_effect=Conflict("test.ended", "it ends here")))
    assert (await site.node.ended(await site.start(**arguments))).error_code == "test.ended"
    assert not is_being_filled(site.meta.view, "photos")
    await site.back_up()


@pytest.mark.parametrize(
    "arguments",
    [
        *({"versions": choice} for choice in ("", "all", "latest", "conflicts", "none")),
        *({flag: truth} for flag in ("damaged", "drill") for truth in ("Yes", "true", "no")),
        {"only": "0" * 32},
    ],
)
def test_both_readers_of_the_arguments_agree_on_what_fills_a_target(arguments):
    assert restore_targets._fills_target(arguments) == parse_spec({"repo": "vault", **arguments}).fills_target


async def test_reader_whose_right_depends_on_the_object_gets_503(site, fresh):
    for key, audience in (("public", "all"), ("private", "few")):
        await site.put(key, b"saved", headers=ObjectHeaders(tags={"for": audience}))
    await site.back_up()
    await stop_restore(fresh)
    statement = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam:::user/stranger"}, "Action": "s3:GetObject"}
    statement |= {
        "Resource": "arn:aws:s3:::photos/*",
        "Condition": {"StringEquals": {"s3:ExistingObjectTag/for": "all"}},
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()
    await store_document(fresh.parts.objects, "photos", POLICY, policy, deadline=soon())
    assert await outcome(fresh.objects.open(STRANGER, "photos", "public", deadline=soon())) == NOT_HERE_YET
    for key in ("private", "never"):
        with pytest.raises(PermissionDenied):
            await fresh.objects.open(STRANGER, "photos", key, deadline=soon())


@pytest.mark.parametrize("is_lost", [False, True])
async def test_mirror_deletes_nothing_that_its_source_only_lacks(site, fresh, tmp_path, is_lost):
    await save(site, "a")
    if is_lost:
        await lose(site, fresh, tmp_path / "vault", "b", "c")
    else:
        await save(site, "b", "c")
        await stop_restore(fresh, after=1)
    mirror = MirrorSite(delete="yes")
    await mirror.sides.open()
    mirror.sides.near = OwnBucket(site.objects, site.parts.clock, "photos")
    await mirror.run()
    mirror.sides.near = OwnBucket(fresh.objects, fresh.parts.clock, "photos")
    mirror.restart()
    mirror.advance(60)
    with pytest.raises(Unavailable, match="restore"):
        await mirror.run()
    assert sorted(await held(mirror.target)) == ["a", "b", "c"]
    pages = OwnVersions(fresh.parts.objects, fresh.objects, "photos").pages(prefix="", after="", limit=10)
    assert await outcome(anext(pages)) == (OBJECT_LOST if is_lost else NOT_HERE_YET)


@pytest.mark.parametrize("is_same_repo", [False, True])
async def test_backup_of_a_half_restored_bucket_does_not_end_the_failed_restore(site, tmp_path, is_same_repo):
    await save(site, "a", "b")
    await site.delete("a")
    await site.delete("b")
    await stop_restore(site, after=1, backup="b1")
    if not is_same_repo:
        await site.add_repository(tmp_path / "next", "next")
    assert (await site.node.run("backup.run", policy="all")).error_code == "backup.incomplete"
    source = {"repo": "vault", "backup": "b2"} if is_same_repo else {"repo": "next"}
    await site.node.run("backup.restore", **source)
    await site.node.run("backup.restore", **source, versions="none")
    assert await site.try_get("b") == NOT_HERE_YET


async def test_newer_backup_in_another_repository_does_not_end_a_failed_restore(site, tmp_path):
    await save(site, "a")
    await site.delete("a")
    await site.add_repository(tmp_path / "next", "next")
    await save(site, "b")
    await stop_restore(site)
    assert (await site.node.run("backup.restore", repo="next")).state is JobState.DONE
    assert await site.try_get("a") == NOT_HERE_YET


@pytest.mark.parametrize("has_chosen", [False, True])
async def test_older_backup_does_not_end_a_restore_whose_last_attempt_has_no_record(site, fresh, has_chosen):
    await save(site, "a")
    await save(site, "b")
    if has_chosen:
        await stop_restore(fresh)
    await fail_restore_at(fresh, "requested_view")
    await fresh.restore(backup="b1")
    assert await fresh.try_get("b") == NOT_HERE_YET
    await fresh.restore(backup="b2")
    assert fresh.meta.view.restore_targets().includes("photos") is not has_chosen


async def test_restore_of_an_incomplete_backup_fails_until_that_is_accepted(site, fresh):
    await save(site, "a", "b")
    await site.delete("b")
    await stop_restore(site, backup="b1")
    await site.node.run("backup.run", policy="all")
    assert "backup b2 may lack objects, because restore j" in await fresh.plan()
    row = await fresh.node.ended(await fresh.start())
    assert (row.error_code, "b2 may lack objects" in row.error) == ("restore.incomplete", True)
    assert any("b2 may lack objects" in line for line in describe_incomplete_restores(fresh.parts))
    assert (await fresh.get("a"), await fresh.try_get("b")) == (b"saved", OBJECT_LOST)
    await fresh.restore(versions="none")
    assert await fresh.get("b") is None
    manifest = await (await Sources(fresh.parts).reader("vault")).manifest("b2")
    assert "had not finished" in _describe_backup(manifest, None, "").gap
