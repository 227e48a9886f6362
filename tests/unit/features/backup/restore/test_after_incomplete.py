"""Making up for a damaged repository harms no live object, and clears the status only if it has made up for it."""

import os
import shutil

import pytest

from dwd.base.versions import Versioning
from dwd.features.backup.catalogue.entries import Repo, repos
from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.restore.missing import list_missing
from dwd.features.backup.restore.progress import status_lines
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.restore.version_lists import ListedRange, ListedVersion, extend_list
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.missing_list import read_missing
from tests.support.fakes.restore_site import OWNER, Site

pytestmark = pytest.mark.slow


async def back_up_and_lose(site: Site, vault, pattern: str) -> None:
    """Takes a backup, and deletes its new files that match the pattern. The directory `good` has a copy."""
    before = set(vault.glob(pattern))
    await site.back_up()
    shutil.copytree(vault, vault.with_name("good"))
    for file in set(vault.glob(pattern)) - before:
        file.unlink()


async def restore_with_loss(site: Site, **arguments: str) -> int:
    row = await site.node.ended(await site.start(**arguments))
    assert row.error_code == "restore.incomplete", row
    return row.job


@pytest.mark.parametrize("is_same_cluster", [True, False])
async def test_second_restore_does_not_replace_what_clients_wrote(site, fresh, tmp_path, is_same_cluster):
    there, bucket = (site, "other") if is_same_cluster else (fresh, "photos")
    arguments = {"bucket": "photos", "to_bucket": bucket}
    await there.objects.create_bucket(OWNER, bucket, deadline=soon())
    await there.objects.put(OWNER, bucket, "own", GivenBody(b"in no backup"), headers=DEFAULT, deadline=soon())
    await site.put("own", b"saved")
    await back_up_and_lose(site, tmp_path / "vault", "pages/*")
    await restore_with_loss(there, **arguments)
    secret = repos(there.parts).decrypt_secret(await require_repo(there.parts, "vault"))
    await repos(there.parts).put("copy", Repo(location=str(tmp_path / "good"), read_only=True), secret=secret)
    proof = await there.restore(**arguments)
    assert (await there.get("own", bucket), proof.kept) == (b"in no backup", 1)


async def test_current_version_stays_visible_when_only_older_ones_return(site, tmp_path):
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    old, _, new = [await site.put("k", data) for data in (b"old", b"current", os.urandom(30_000))]
    await back_up_and_lose(site, tmp_path / "vault", "packs/*")
    for info in (old, new):
        await site.objects.delete_version(OWNER, "photos", "k", info.version, deadline=soon())
    await restore_with_loss(site)
    assert (await site.get("k"), await site.get("k", version=old.version)) == (b"current", b"old")


async def test_older_backup_does_not_clear_the_status_of_an_incomplete_restore(site, fresh, tmp_path):
    await site.put("early", b"data")
    await site.back_up()
    await site.put("late", os.urandom(30_000))
    await back_up_and_lose(site, tmp_path / "vault", "packs/*")
    await restore_with_loss(fresh)
    await fresh.restore(backup="b1")
    assert "missing versions: 1" in "".join(status_lines(fresh.parts))
    assert not (await fresh.node.ended(await fresh.start(versions="none", backup="b1"))).error
    assert not list(status_lines(fresh.parts))


async def test_backup_from_after_a_loss_does_not_clear_it(site, tmp_path):
    info = await site.put("lost", os.urandom(30_000))
    await back_up_and_lose(site, tmp_path / "vault", "packs/*")
    await site.objects.delete_version(OWNER, "photos", "lost", info.version, deadline=soon())
    await restore_with_loss(site)
    await site.back_up()
    await site.restore(backup="b2")
    assert "missing versions: 1" in "".join(status_lines(site.parts))


async def restore_listed(site: Site, *keys: str, repo: str = "vault") -> str:
    """Restores the keys with a list, and returns the status."""
    only = await extend_list(site.parts, "", [ListedVersion("photos", key, "null") for key in keys])
    await site.node.run("backup.restore", repo=repo, only=only)
    return "".join(status_lines(site.parts))


async def attach_good_copy(site: Site, tmp_path) -> None:
    secret = repos(site.parts).decrypt_secret(await require_repo(site.parts, "vault"))
    copy = Repo(location=str(tmp_path / "good"), read_only=True, added_unix_ms=CLOCK.unix_ms() + 1)
    await repos(site.parts).put("copy", copy, secret=secret)


@pytest.mark.parametrize("source", ["copy", "repaired repository"])
async def test_lists_clear_the_status_when_the_last_missing_version_returns(site, fresh, tmp_path, source):
    for key in "abc":
        await site.put(key, os.urandom(30_000))
    await back_up_and_lose(site, tmp_path / "vault", "packs/*")
    await restore_with_loss(fresh)
    assert "is incomplete" in await restore_listed(fresh, *"abc")
    if source == "copy":
        await attach_good_copy(fresh, tmp_path)
    else:
        shutil.copytree(tmp_path / "good", tmp_path / "vault", dirs_exist_ok=True)
    repo = "copy" if source == "copy" else "vault"
    for _ in range(3):
        assert "is incomplete" in await restore_listed(fresh, "a", repo=repo)
    await fresh.put("b", b"a client's")
    assert await restore_listed(fresh, "c", repo=repo) == ""


async def test_restores_of_other_versions_do_not_clear_the_status(site, fresh, tmp_path):
    for key in "ab":
        await site.put(key, os.urandom(30_000))
    await back_up_and_lose(site, tmp_path / "vault", "packs/*")
    await restore_with_loss(fresh)
    shutil.copytree(tmp_path / "good", tmp_path / "vault", dirs_exist_ok=True)
    await fresh.restore(bucket="photos", to_bucket="elsewhere")
    assert "is incomplete" in await restore_listed(fresh, "a")
    assert await restore_listed(fresh, "b") == ""


@pytest.mark.parametrize("pattern", ["pages/*", "trees/*.root"])
async def test_repair_of_the_repository_does_not_make_up_for_a_lost_range(site, fresh, tmp_path, pattern):
    await site.put("a", b"old")
    await site.back_up()
    await site.put("a", b"new")
    await site.put("m", b"added")
    await back_up_and_lose(site, tmp_path / "vault", pattern)
    job = await restore_with_loss(fresh)
    shutil.copytree(tmp_path / "good", tmp_path / "vault", dirs_exist_ok=True)
    assert "is incomplete" in await restore_listed(fresh, "m")
    if pattern == "pages/*":  # there can be several such ranges, of which the others are restored by list
        entries, _ = await list_missing(Sources(fresh.parts), job, "", with_restorable=True)
        assert [entry.key for entry in entries] == ["a"]
    await fresh.restore()
    assert (await fresh.get("a"), list(status_lines(fresh.parts))) == (b"new", [])


@pytest.mark.parametrize("pattern", ["pages/*", "trees/*.root"])
async def test_range_clears_the_status_only_if_all_of_it_returns_from_no_older_backup(site, fresh, tmp_path, pattern):
    await site.put("a", b"old")
    await site.put("z", b"same")
    await site.back_up()
    await site.put("a", b"new")
    await site.put("m", b"added")
    await back_up_and_lose(site, tmp_path / "vault", pattern)
    await fresh.node.ended(job := await fresh.start())
    (entry,) = await read_missing(fresh, job)
    whole = ListedRange(entry.bucket, entry.key, entry.last_bucket, entry.last_key)

    async def restore_range(listed: ListedRange, **arguments: str) -> str:
        await fresh.node.run("backup.restore", only=await extend_list(fresh.parts, "", [], [listed]), **arguments)
        return "".join(status_lines(fresh.parts))

    assert "is incomplete" in await restore_range(whole, repo="vault")
    await attach_good_copy(fresh, tmp_path)
    assert "is incomplete" in await restore_range(whole, repo="copy", backup="b1")
    assert "is incomplete" in await restore_range(ListedRange("photos", "a", "photos", "b"), repo="copy")
    assert await restore_range(whole, repo="copy") == ""
    assert [await fresh.get(key) for key in "amz"] == [b"new", b"added", b"same"]


async def test_lost_settings_stay_in_the_status_when_all_versions_are_back(site, fresh, tmp_path):
    await site.put("a", os.urandom(30_000))
    await back_up_and_lose(site, tmp_path / "vault", "packs/*")
    for file in (tmp_path / "vault").glob("control/*"):
        file.unlink()
    await restore_with_loss(fresh)
    await attach_good_copy(fresh, tmp_path)
    assert "is incomplete (users and settings need a review)" in await restore_listed(fresh, "a", repo="copy")
