"""A repository is read as of a time, and that is offered only if it helps."""

import re

import pytest

from dwd.base.errors import InvalidArgument
from dwd.features.backup.catalogue.lookup import advise_on_repo, parse_location
from dwd.features.backup.maintenance.volumes import export_volumes
from dwd.features.backup.repository.targets import as_of


async def reattach(keep, advice):
    await keep.parts.records("backup.policy", dict).remove("p")
    await keep.call("RemoveRepository")
    await keep.call("AddRepository", location=re.search(r"cloud:\S+", advice)[0], identity=keep.identity.text())


@pytest.mark.slow
async def test_junk_is_ignored_when_it_is_dated_before_the_backup(keep, cloud, monkeypatch):
    monkeypatch.setattr(as_of, "BATCH", 2)
    stamps = [await keep.back_up("a"), await keep.ship("b")]
    assert not await advise_on_repo(keep.parts, "r")
    cloud.unix_ms -= 1_000
    junk = [f"r/{folder}/{n:010}" for folder in ("config", "manifests", "stubs", "ended") for n in (1, 2, 3)]
    for key in {*cloud.current(), *junk}:
        cloud.store(key, b"junk")
        cloud.versions[key].reverse()
        cloud.store(key, None)
    await reattach(keep, await advise_on_repo(keep.parts, "r"))
    assert await keep.restorable() == stamps


@pytest.mark.slow
async def test_an_earlier_time_is_offered_when_junk_extends_the_archive(keep, cloud):
    stamps = [await keep.back_up("a"), await keep.ship("b")]
    folder = min(cloud.current("r/archive/")).rpartition("/")[0]
    cloud.unix_ms += 1_000
    cloud.store(f"{folder}/{stamps[1] + 9:016x}-{stamps[1] + 9:016x}-{stamps[1]:016x}", b"junk")
    await reattach(keep, await keep.failed("backup.verify"))
    assert await keep.restorable() == stamps


@pytest.mark.slow
async def test_a_pack_is_offered_only_while_it_has_an_intact_version(keep, cloud):
    await keep.back_up("a")
    cloud.store(pack := min(cloud.current("r/packs/")), b"junk")
    assert "@as-of=" in await keep.failed("backup.verify", depth="content")
    del cloud.versions[pack][0]
    assert "@as-of=" not in await keep.failed("backup.verify", depth="content")
    cloud.denied.add("versions")
    assert "s3:ListBucketVersions" in await keep.failed("backup.verify", depth="content")


@pytest.mark.slow
async def test_hidden_backup_is_read_and_exported_when_the_stubs_before_it_are_gone(keep, cloud, tmp_path):
    stamps = [await keep.back_up(key) for key in "ab"]
    await keep.done("backup.prune", repo="r")
    assert not await advise_on_repo(keep.parts, "r")
    del cloud.versions["r/stubs/0000000001"], cloud.versions["r/manifests/0000000001"]
    cloud.store("r/manifests/0000000002", None)
    await reattach(keep, (await keep.call("ListBackups")).damage[-1])
    assert await keep.restorable() == stamps[1:]
    volumes = export_volumes((await keep.reader()).repository, tmp_path / "tapes", 1 << 30, made="today")
    assert [volume.backups async for volume in volumes] == [1]


@pytest.mark.parametrize("location", ["c:b/r@as-of=", "c:b@as-of=2026-01-01T10:00", "/mnt@as-of=2026-01-01T10:00Z"])
def test_location_is_refused_when_its_time_cannot_apply(location):
    with pytest.raises(InvalidArgument, match="time"):
        parse_location(location)
