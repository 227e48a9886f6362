"""A restore with a list takes just those versions, and names those that the backup lacks."""

import os

import pytest

from dwd.base.errors import InvalidArgument, NoSpace, NotFound
from dwd.base.units import KIB
from dwd.base.versions import Versioning
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.restore import selection, version_lists
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.features.backup.restore.history import read_restore_record
from dwd.features.backup.restore.version_lists import ListedRange, ListedVersion, extend_list
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import DEFAULT
from dwd.objects.core.names import version_name
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.missing_list import read_missing
from tests.support.fakes.restore_site import OWNER, Site

pytestmark = pytest.mark.slow

LIST_ID = "0" * 32


async def upload(site: Site, *keys: str, version: str = "null") -> str:
    """Uploads a list with one part for each key."""
    name = ""
    for key in keys:
        name = await extend_list(site.parts, name, [ListedVersion("photos", key, version)])
    return name


async def test_only_the_listed_versions_and_their_buckets_are_restored_and_read(site, fresh, monkeypatch):
    objects = {f"{number:02}": os.urandom(200 * KIB) for number in range(40)}
    for key, data in objects.items():
        await site.put(key, data)
    await site.objects.create_bucket(OWNER, "other", deadline=soon())
    await site.objects.put(OWNER, "other", "07", GivenBody(b"x"), headers=DEFAULT, deadline=soon())
    await site.back_up()
    listed, sizes, read = ("07", "21", "22", "39"), [], DirectoryTarget.get

    async def count(*arguments, **options):
        sizes.append(len(data := await read(*arguments, **options)))
        return data

    job = await fresh.start(only=await upload(fresh, *listed))  # its plan measures the repository's speed
    monkeypatch.setattr(DirectoryTarget, "get", count)
    monkeypatch.setattr(selection, "KEYS_A_CHECKPOINT", 2)
    proof = await fresh.proof(job)
    assert {row[0]: await fresh.get(row[0]) for row in await fresh.rows()} == {key: objects[key] for key in listed}
    assert proof.proven == len(listed)
    assert proof.proven_bytes <= sum(sizes) < 1.2 * proof.proven_bytes
    assert fresh.meta.view.bucket("other") is None


async def test_versions_that_the_backup_lacks_are_named_and_the_rest_is_restored(site):
    for key in ("deleted", "replaced"):
        await site.put(key, b"saved")
    await site.back_up()
    await site.delete("deleted")
    await site.put("replaced", b"later")
    lacking = [
        ListedVersion("No such\0bucket", "key", "null"),
        ListedVersion("photos", "deleted", "no such ID"),
        ListedVersion("photos", "never", "null"),
        ListedVersion("photos", "replaced", "null"),
    ]
    only = await extend_list(site.parts, "", sorted([*lacking, ListedVersion("photos", "deleted", "null")]))
    assert "the backup lacks and CANNOT BE RESTORED: 4" in await site.plan(only=only)
    row = await site.node.ended(job := await site.start(only=only))
    assert row.error_code == "restore.incomplete", row
    assert "of 5 versions, restored and verified: 1, MISSING: 4; not in backup" in row.error
    assert [(entry.bucket, entry.key, entry.version) for entry in await read_missing(site, job)] == lacking
    assert (await site.get("deleted"), await site.get("replaced")) == (b"saved", b"later")

    await site.restore(only=await upload(site, "replaced"), overwrite="true")
    assert await site.get("replaced") == b"saved"


async def test_readable_version_that_could_not_be_rewritten_is_counted_and_named(site, tmp_path):
    await site.put("key", data := os.urandom(100 * KIB))
    await site.back_up()
    for pack in (tmp_path / "vault").glob("packs/*"):
        pack.write_bytes(b"")
    row = await site.node.ended(job := await site.start(only=await upload(site, "key")))
    assert "MISSING: 1" in row.error
    assert ([entry.key for entry in await read_missing(site, job)], await site.get("key")) == (["key"], data)


async def test_listed_old_version_does_not_become_current(site, fresh):
    await site.objects.set_versioning(OWNER, "photos", Versioning.ENABLED, deadline=soon())
    for data in (b"old", b"middle", b"new"):
        await site.put("key", data)
    await site.back_up()
    new, _, old = await site.rows()
    await fresh.restore(only=await upload(fresh, "key", version=version_name(old[1])))
    assert await fresh.rows() == [new, old]


async def test_existing_versions_are_rewritten_in_place_at_the_same_time(site):
    objects = {"a": os.urandom(100 * KIB), "b": os.urandom(9_000 * KIB), "c": os.urandom(2_000 * KIB)}
    for key, data in objects.items():
        await site.put(key, data)
    await site.back_up()
    before, only = await site.rows(), await upload(site, *objects)
    assert "to be written: 3 " in await site.plan(only=only)
    proof = await site.restore(only=only)
    assert (proof.repaired, proof.proven, await site.rows()) == (3, 3, before)
    assert {key: await site.get(key) for key in objects} == objects


async def test_ranges_and_names_restore_each_version_once(site, fresh):
    for key in "abcdefg":
        await site.put(key, key.encode())
    await site.back_up()
    ranges = [ListedRange("photos", "b", "photos", "d"), ListedRange("photos", "c", "photos", "d")]
    only = await extend_list(fresh.parts, "", [ListedVersion("photos", key, "null") for key in "cf"], ranges)
    job = await fresh.start(only=only)
    assert (await fresh.proof(job)).proven == 4
    assert [row[0] for row in await fresh.rows()] == list("bcdf")
    assert not (await read_restore_record(fresh.parts, job)).manifest_root


async def test_lists_are_sorted_bounded_and_expire(site, monkeypatch):
    await site.put("a", b"saved")
    await site.back_up()
    with pytest.raises(InvalidArgument, match="sorted"):
        await upload(site, "b", "a")
    monkeypatch.setattr(version_lists, "STORED_BYTES_MAX", 2 * version_lists.RECORD_BYTES)
    only = await upload(site, "a")
    assert await upload(site, "a") == only
    with pytest.raises(NoSpace):
        await upload(site, "c")
    await version_lists.expire_lists(site.parts)
    await site.plan(only=only)
    monkeypatch.setattr(version_lists, "KEPT_MS", 0)
    await version_lists.expire_lists(site.parts)
    with pytest.raises(NotFound, match="does not have this list"):
        await site.plan(only=only)


@pytest.mark.parametrize(
    "arguments",
    [
        {"only": "damaged.jsonl"},
        {"pages": "true"},
        {"only": LIST_ID, "damaged": "true"},
        {"only": LIST_ID, "versions": "latest"},
        {"only": LIST_ID, "accounts": "true"},
    ],
)
def test_options_that_cannot_apply_are_refused(arguments):
    with pytest.raises(InvalidArgument):
        parse_spec({"repo": "vault", **arguments})


def test_full_restore_abandons_a_selective_one_but_does_not_resume_it():
    selective = parse_spec({"repo": "vault", "only": LIST_ID})
    assert selective.is_same_restore(parse_spec({"repo": "vault", "versions": "none"}))
    assert not selective.is_same_restore(parse_spec({"repo": "vault"}))
