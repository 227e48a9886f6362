"""A restore goes on past damage in its repository, looks elsewhere for what is damaged, and lists the rest."""

import errno
import os
import shutil
from pathlib import Path

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import job_name
from dwd.base.versions import Versioning
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.flush import flush_policy
from dwd.features.backup.catalogue.entries import Policy, Repo, policies, repos
from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.repository.repository import create_repository
from dwd.features.backup.repository.salvage.files import open_despite_damage
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.restore import missing
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.progress import status_lines
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.jobs.runner import JobRunner
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from dwd.objects.restores_port import OBJECT_LOST
from dwd.objects.values import Caller
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.missing_list import read_missing
from tests.support.fakes.restore_site import OWNER, Site
from tests.support.fakes.waiting import until

pytestmark = pytest.mark.slow

INLINE, SMALL, LARGE = 1_000, 30_000, 2_500_000
SIZES = pytest.mark.parametrize("size", [INLINE, SMALL, LARGE])


@pytest.fixture
def vault(tmp_path: Path) -> Path:
    return tmp_path / "vault"


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fsync", lambda _: None)
    monkeypatch.setattr(JobRunner, "_compute_backoff", lambda *_: 0.01)


def flip(file: Path, at: int = -1) -> None:
    stored = bytearray(file.read_bytes())
    stored[at] ^= 4
    file.write_bytes(stored)


async def back_up(site: Site, vault: Path, pattern: str, objects: dict[str, bytes], **arguments: str) -> list[Path]:
    """Stores the objects and backs them up. Returns the new files that match the pattern."""
    before = set(vault.glob(pattern))  # noqa: ASYNC240 - a few local files
    for key, data in objects.items():
        await site.put(key, data)
    assert not (await site.node.run("backup.run", policy="all", **arguments)).error
    return sorted(set(vault.glob(pattern)) - before)  # noqa: ASYNC240


async def restore_with_loss(site: Site, **arguments: str):
    """Returns the error, the proof and the list of a restore that must end incomplete."""
    row = await site.node.ended(job := await site.start(**arguments))
    assert row.error_code == "restore.incomplete", row
    assert f"dwctl backup missing {job_name(job)}" in row.error
    return row.error, (await read_restore_record(site.parts, job)).proof, await read_missing(site, job)


async def attach_copy(fresh: Site, directory: Path) -> None:
    secret = repos(fresh.parts).decrypt_secret(await require_repo(fresh.parts, "vault"))
    copy = Repo(location=str(directory), read_only=True, added_unix_ms=CLOCK.unix_ms() + 1)
    await repos(fresh.parts).put("copy", copy, secret=secret)


@SIZES
async def test_one_flipped_bit_costs_one_object_until_a_copy_is_attached(site, fresh, vault, size):
    objects = {key: os.urandom(size) for key in "abc"}
    packs = await back_up(site, vault, "packs/*", objects)
    good = shutil.copytree(vault, vault.with_name("good"))
    flip(packs[0])
    error, proof, (entry,) = await restore_with_loss(fresh)
    assert (proof.proven, proof.missing, entry.bucket, entry.version) == (2, 1, "photos", "null")
    assert "of 3 versions, restored and verified: 2, MISSING: 1" in error
    assert f"damaged in the repository: 1, such as photos/'{entry.key}'" in error
    assert packs[0].name in entry.reason
    assert {key: await fresh.try_get(key) for key in objects} == objects | {entry.key: OBJECT_LOST}
    assert "missing versions: 1" in "".join(status_lines(fresh.parts))

    await attach_copy(fresh, good)
    assert (await fresh.restore()).proven == 3
    assert await fresh.get(entry.key) == objects[entry.key]
    assert not list(status_lines(fresh.parts))


@SIZES
@pytest.mark.parametrize("versions_a_batch", [1, 256])
async def test_older_version_stays_hidden_when_the_latest_is_missing(
    site, fresh, vault, monkeypatch, size, versions_a_batch
):
    monkeypatch.setattr("dwd.features.backup.restore.source.PLACEMENTS_MAX", versions_a_batch)
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    old, new = await site.put("k", b"old"), os.urandom(size)
    packs = await back_up(site, vault, "packs/*", {"k": new})
    good = shutil.copytree(vault, vault.with_name("good"))
    packs[0].unlink()
    _, proof, (entry,) = await restore_with_loss(fresh)
    assert (proof.proven, await fresh.get("k", version=old.version)) == (1, b"old")
    assert await fresh.try_get("k") == await fresh.try_get("k", version=entry.version) == OBJECT_LOST

    await attach_copy(fresh, good)
    await fresh.restore()
    assert await fresh.get("k") == await fresh.get("k", version=entry.version) == new


@SIZES
async def test_damaged_data_comes_from_a_repository_with_another_key(site, fresh, vault, size):
    data, second = os.urandom(size), vault.with_name("second")
    packs = await back_up(site, vault, "packs/*", {"k": data})
    made = await create_repository(
        DirectoryTarget(second), cluster=site.parts.cluster, recipients=[site.identity.recipient], scratch=second.parent
    )
    for each in (site, fresh):
        await repos(each.parts).put("second", Repo(location=str(second)), secret=made.key.secret)
    await policies(site.parts).put("other", Policy(repo="second"))
    assert not (await site.node.run("backup.run", policy="other")).error
    await repos(fresh.parts).put("gone", Repo(location=str(vault.with_name("gone"))), secret=made.key.secret)
    packs[0].write_bytes(b"")
    assert ((await fresh.restore()).proven, await fresh.get("k")) == (1, data)


@pytest.mark.parametrize("pattern", ["pages/*", "trees/*.branch", "trees/*.root"])
async def test_lost_names_are_a_range_that_an_older_backup_fills(site, fresh, vault, pattern):
    await back_up(site, vault, pattern, {"a": b"old", "z": b"same"})
    files = await back_up(site, vault, pattern, {"a": b"new", "m": b"added"})
    good = shutil.copytree(vault, vault.with_name("good"))
    for file in files:
        file.unlink()
    error, proof, (entry,) = await restore_with_loss(fresh)
    assert "MAY BE OUTDATED: 2" in error
    assert (entry.state, entry.key, entry.last_key) == ("range", *(("", "") if "root" in pattern else ("a", "z")))
    assert (proof.proven, [await fresh.try_get(key) for key in "amz"]) == (2, [b"old", OBJECT_LOST, b"same"])

    await restore_with_loss(site, overwrite="true")
    assert await site.get("a") == b"new"

    await attach_copy(fresh, good)
    await fresh.restore()
    assert [await fresh.get(key) for key in "amz"] == [b"new", b"added", b"same"]


@pytest.mark.parametrize(("pattern", "at"), [("pages/*", 5), ("pages/*", 30), ("config/*", -1), ("config/*", 5)])
async def test_damaged_header_or_directory_costs_nothing(site, fresh, vault, pattern, at):
    await back_up(site, vault, pattern, {"a": b"data"})
    for file in vault.glob(pattern):
        flip(file, at)
    assert (await fresh.restore()).proven == 1
    opened = await open_despite_damage(DirectoryTarget(vault), site.identity, scratch=vault.parent)
    assert opened.key.secret == repos(site.parts).decrypt_secret(await require_repo(site.parts, "vault"))


@pytest.mark.parametrize("harm", [flip, Path.unlink])
async def test_objects_return_when_the_only_manifest_is_lost(site, fresh, vault, harm):
    harm(*await back_up(site, vault, "manifests/*", {"a": b"data"}))
    error, proof, entries = await restore_with_loss(fresh)
    assert "manifests/0000000001 is missing or damaged" in error
    assert (proof.proven, entries, await fresh.get("a")) == (1, [], b"data")


async def test_owner_and_settings_follow_when_the_lost_control_state_is_found(site, fresh, vault):
    await site.meta.control(CreateUser(name="ann"), deadline=soon())
    ann = Caller(user="ann", access_key="a", admin=True)
    await site.objects.create_bucket(ann, "notes", deadline=soon())
    await site.objects.set_versioning(ann, "notes", Versioning.ENABLED, deadline=soon())
    await site.objects.put(ann, "notes", "k", GivenBody(b"note"), deadline=soon(), headers=DEFAULT)
    (control,) = await back_up(site, vault, "control/*", {"a": b"data"})
    good = shutil.copytree(vault, vault.with_name("good"))
    flip(control)
    error, proof, _ = await restore_with_loss(fresh)
    assert "no users, access keys or settings are known" in error
    assert (proof.proven, fresh.meta.view.bucket("notes").owner) == (2, "admin")

    await attach_copy(fresh, good)
    await fresh.restore()
    assert fresh.meta.view.bucket("notes").owner == "ann"


@pytest.mark.parametrize("harm", [flip, Path.unlink])
async def test_changes_after_a_lost_segment_are_restored(site, fresh, vault, monkeypatch, harm):
    monkeypatch.setattr(Archiver, "idle_seconds", 0.02)
    await policies(site.parts).put("all", policy := Policy(repo="vault", continuous=True, urgent=True))
    await back_up(site, vault, "*", {"before": b"1"})
    site.node.workers.add(Archiver(site.parts), pace=PACE_FULL)
    segments = []
    for key in ("lost", "after"):
        await site.put(key, b"2")
        await flush_policy(site.parts, "all", policy)
        segments.append(set(vault.glob("archive/*/*/0*/*")))
    good = shutil.copytree(vault, vault.with_name("good"))
    for file in segments[0]:
        harm(file)
    _, proof, (entry,) = await restore_with_loss(fresh)
    assert (entry.state, entry.bucket, proof.outdated) == ("range", "", 1)
    assert [await fresh.try_get(key) for key in ("before", "lost", "after")] == [b"1", OBJECT_LOST, b"2"]

    await attach_copy(fresh, good)
    assert (await fresh.restore()).proven == 3


@pytest.mark.parametrize("is_whole_mount", [True, False])
async def test_io_error_is_damage_only_when_other_files_can_be_read(site, fresh, vault, monkeypatch, is_whole_mount):
    (bad,) = await back_up(site, vault, "packs/*", {"a": os.urandom(SMALL)})
    await back_up(site, vault, "packs/*", {"b": os.urandom(SMALL)})
    failures, open_file = [], Path.open

    def fail(file: Path, *arguments, **more):
        if file == bad or (is_whole_mount and file.parent == bad.parent):
            failures.append(file)
            raise OSError(errno.EIO, "I/O error")
        return open_file(file, *arguments, **more)

    if not is_whole_mount:
        monkeypatch.setattr(Path, "open", fail)
        assert [entry.key for entry in (await restore_with_loss(fresh))[2]] == ["a"]
        return
    job = await fresh.start()
    monkeypatch.setattr(Path, "open", fail)
    await until(lambda: len(failures) > 20)
    monkeypatch.setattr(Path, "open", open_file)
    assert (await fresh.proof(job)).proven == 2


async def test_list_is_complete_in_pages_and_omits_what_clients_deleted(site, fresh, vault, monkeypatch):
    monkeypatch.setattr(missing, "PAGE_ENTRIES_MAX", 2)
    monkeypatch.setattr("dwd.features.backup.restore.source.PLACEMENTS_MAX", 2)
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    lost = [(key, (await site.put(key, os.urandom(INLINE))).version) for key in ("a", *"k" * 7, "z" * 900)]
    (pack,) = await back_up(site, vault, "packs/*", {})
    await back_up(site, vault, "packs/*", {"m": os.urandom(INLINE)})
    pack.unlink()
    row = await fresh.node.ended(job := await fresh.start())
    version = (await site.objects.head(OWNER, "photos", "m", deadline=soon())).version
    await fresh.objects.delete_version(OWNER, "photos", "m", version, deadline=soon())
    assert "MISSING: 9" in row.error
    assert [(entry.key, entry.version) for entry in await read_missing(fresh, job)] == lost


async def test_version_that_neither_side_can_read_is_listed(site, vault):
    await site.put("good", os.urandom(SMALL))
    await site.back_up()
    before = set(site.shelf.held)
    (pack,) = await back_up(site, vault, "packs/*", {"bad": os.urandom(SMALL)})
    pack.unlink()
    assert (await site.restore()).proven == 2
    for block in set(site.shelf.held) - before:
        del site.shelf.held[block]
    _, proof, entries = await restore_with_loss(site)
    assert (proof.proven, proof.missing, proof.spared, [entry.key for entry in entries]) == (1, 1, 0, ["bad"])


@pytest.mark.parametrize("size", [INLINE, SMALL])
async def test_object_that_cannot_be_overwritten_is_listed(site, vault, size):
    (pack,) = await back_up(site, vault, "packs/*", {"a": os.urandom(size), "b": b"saved"})
    pack.unlink()
    for key in "ab":
        await site.put(key, b"ransom")
    _, proof, entries = await restore_with_loss(site, overwrite="true")
    assert (proof.missing, [entry.key for entry in entries], await site.get("b")) == (1, ["a"], b"saved")

    assert not (await site.node.ended(await site.start(versions="none"))).error
    assert not list(status_lines(site.parts))


async def test_instant_restore_serves_the_rest_and_asks_to_retry_the_damaged_object(site, fresh, vault):
    (pack,) = await back_up(site, vault, "packs/*", {"bad": os.urandom(SMALL)})
    await back_up(site, vault, "packs/*", {"good": (data := os.urandom(SMALL))})
    flip(pack)
    async with fresh.halted_restore():
        assert await fresh.get("good") == data
        with pytest.raises(Unavailable):
            await fresh.get("bad")


async def test_plan_and_result_name_the_settings_that_an_existing_bucket_does_not_get(site, fresh):
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    await site.put("k", b"data")
    await site.back_up()
    assert "LEFT OUT" not in await site.plan()
    await fresh.objects.create_bucket(OWNER, "photos", deadline=soon())
    note = "bucket photos exists already, so these saved settings are LEFT OUT: versioning"
    assert note in await fresh.plan(versions="latest")
    assert note in (await fresh.node.ended(await fresh.start(versions="latest"))).result


async def test_incomplete_drill_gives_no_advice_about_its_temporary_cluster(site, fresh, vault):
    flip(*await back_up(site, vault, "packs/*", {"a": os.urandom(SMALL)}))
    error = (await fresh.node.ended(await fresh.start(drill="true", accounts="true"))).error
    assert [words in error for words in ("MISSING: 1", "backup verify", "take-over")] == [True, True, False]
