"""While a bucket lacks objects because of a restore, a listing or a "not found" is right, or it fails."""

from __future__ import annotations

import os
import shlex
import shutil
from collections.abc import Awaitable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.api.rest.core.problems import build_problem_document
from dwd.api.s3.errors import s3_error
from dwd.base import gates
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied, Unavailable
from dwd.base.versions import Versioning
from dwd.features.backup.restore import attempts, job
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.progress import Pending, pending_restores, status_lines
from dwd.features.backup.restore.sources import Sources
from dwd.meta.core.shard.restore.commands import PlaceVersions
from dwd.meta.jobs.leased import LeasedJob
from dwd.meta.jobs.runner import JobRunner
from dwd.objects import versions
from dwd.objects.completeness import is_being_filled, require_listable_prefix
from dwd.objects.restores_port import NOT_HERE_YET, OBJECT_LOST
from dwd.objects.values import Caller, ListRequest, Precondition, VersionRequest
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site

pytestmark = pytest.mark.slow

STRANGER = Caller(user="stranger", access_key="s", admin=False)
IF_ABSENT = Precondition(if_none_match=("*",))


async def outcome(request: Awaitable[Any]) -> Any:
    """Returns the request's result, or the code of its 503."""
    try:
        return await request
    except Unavailable as error:
        return error.code


async def listed(site: Site, **request: Any) -> list[str]:
    page = await site.objects.list(OWNER, ListRequest(bucket="photos", **request), deadline=soon())
    return sorted([*(info.key for info in page.objects), *page.prefixes])


async def count_versions(site: Site) -> int:
    return len((await site.objects.list_versions(OWNER, VersionRequest(bucket="photos"), deadline=soon())).versions)


async def save(site: Site, *keys: str) -> None:
    for key in keys:
        await site.put(key, b"saved")
    await site.back_up()


async def stop_restore(site: Site, *, after: int = 0, **arguments: str) -> None:
    """Fails a restore once it has written so many versions."""
    propose, allowed = LeasedJob.shard, [True] * after

    async def failing(running: LeasedJob, group: Any, command: Any) -> Any:
        if isinstance(command, PlaceVersions) and not (allowed and allowed.pop()):
            raise Conflict("test.ended", "the job ends here")
        return await propose(running, group, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LeasedJob, "shard", failing)
        patch.setattr("dwd.features.backup.restore.source.PLACEMENTS_MAX", 1)
        assert (await site.node.ended(await site.start(**arguments))).error_code == "test.ended"


async def lose(site: Site, fresh: Site, vault: Path, *keys: str, pattern: str = "packs/*") -> None:
    """Restores a backup whose new files are gone, so that these keys are lost. The directory `good` has a copy."""
    before = set(vault.glob(pattern))  # noqa: ASYNC240 - a few local files
    for key in keys:
        await site.put(key, os.urandom(30_000))
    await site.back_up()
    shutil.copytree(vault, vault.with_name("good"))
    for file in set(vault.glob(pattern)) - before:  # noqa: ASYNC240
        file.unlink()
    assert (await fresh.node.ended(await fresh.start())).error_code == "restore.incomplete"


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
