"""Versions by age, held to a full listing; and their expiry, which looks once more before anything goes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.ids import LogIndex, Stamp
from dwd.base.versions import NULL_VERSION, Lock, LockMode, Versioning
from dwd.meta.core.shard import read_aging
from dwd.meta.core.shard.commands import (
    EXPIRED_MAX,
    AgedVersion,
    AgedVersions,
    DeleteObject,
    Expired,
    ExpireVersions,
    GetCursor,
    SealBucket,
    SetCursor,
    UnsealBucket,
)
from dwd.meta.core.shard.queries import GetUsage, HeadObject, ListVersions
from dwd.meta.core.shard.rows import ObjectRow
from tests.support.fakes.meta_group import Group
from tests.support.fakes.virtual_time import SeededRng
from tests.support.meta.versions import delete, delete_version, lock, newest, put

FAR = Stamp(1 << 62)
ENABLED, SUSPENDED, OFF = Versioning.ENABLED, Versioning.SUSPENDED, Versioning.OFF


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    group = newest(tmp_path)
    yield group
    group.close()


def walk(shard: Group, *, before: Stamp = FAR, prefix: str = "", limit: int = 500) -> list[AgedVersion]:
    """All pages, of both kinds."""
    found: list[AgedVersion] = []
    for kept in (False, True):
        query = AgedVersions(bucket="b", prefix=prefix, before=before, kept=kept, limit=limit)
        while True:
            page = shard.ask(query)
            found += page.versions
            if not page.more:
                break
            query = AgedVersions(
                bucket="b",
                prefix=prefix,
                before=before,
                kept=kept,
                limit=limit,
                after_key=page.next_key,
                after_stamp=page.next_stamp,
            )
    return found


def expire(shard: Group, *versions: Expired, versioning: Versioning = ENABLED) -> int:
    command = ExpireVersions(bucket="b", bucket_epoch=1, versioning=versioning, versions=versions)
    return shard.send(command).count


def seen(aged: AgedVersion) -> Expired:
    row = aged.object
    return Expired(key=row.key, version=row.version, seen=row.changed, newer=aged.newer)


def rows(shard: Group) -> list[ObjectRow]:
    return list(shard.ask(ListVersions(bucket="b")).versions)


@pytest.mark.parametrize("seed", range(6))
def test_walk_finds_each_old_version_once_and_what_stands_in_front_of_it(
    shard: Group, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read_aging, "OBJECTS_SCANNED", 3)
    monkeypatch.setattr(read_aging, "VERSIONS_SCANNED", 4)
    chance = SeededRng(seed)
    names = [f"{prefix}/{number}" for prefix in "ab" for number in range(4)]
    for name in names:
        shard.send(put(name, versioning=OFF))
    for _ in range(40):
        shard.now_ms += 1_000
        key = names[chance.below(5)]
        versioning = (ENABLED, ENABLED, SUSPENDED)[chance.below(3)]
        shard.send(put(key, versioning=versioning) if chance.below(3) else delete(key, versioning=versioning))
    listed, middle = rows(shard), rows(shard)[20].modified
    for prefix in ("", "a/"):
        for before in (FAR, middle):
            wanted = [one for one in expected(listed) if one.object.key.startswith(prefix) and since(one) < before]
            found = walk(shard, before=before, prefix=prefix, limit=1 + chance.below(5))
            assert sorted(found, key=place) == sorted(wanted, key=place)


def expected(listed: list[ObjectRow]) -> Iterator[AgedVersion]:
    for row in listed:
        newer = [one for one in listed if one.key == row.key and one.modified > row.modified]
        count = sum(one.key == row.key for one in listed)
        yield AgedVersion(
            object=row,
            noncurrent=min((one.modified for one in newer), default=Stamp(0)),
            newer=len(newer),
            newer_objects=sum(not one.marker and not one.latest for one in newer),
            alone=row.marker and count == 1,
        )


def since(aged: AgedVersion) -> Stamp:
    return aged.noncurrent or aged.object.modified


def place(aged: AgedVersion) -> tuple[str, int]:
    return aged.object.key, aged.object.modified


def test_page_costs_the_same_however_many_versions_stand_in_front_of_it(
    shard: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read_aging, "FRONT_MAX", 5)
    oldest = [shard.send(put()).stamp for _ in range(3)]

    def ask() -> AgedVersion:
        query = AgedVersions(bucket="b", prefix="", before=FAR, kept=True, after_key="k", after_stamp=oldest[1])
        (found,) = shard.ask(query).versions
        return found

    few = shard.steps(ask)
    for _ in range(60):
        shard.send(put())
    assert shard.steps(ask) < 2 * few
    assert (ask().newer, ask().newer_objects) == (5, 4)


def test_single_object_is_what_its_bucket_keeps_no_versions_of(shard: Group) -> None:
    shard.send(put(versioning=OFF))
    (found,) = walk(shard)
    assert (found.object.version, found.newer, found.alone) == (NULL_VERSION, 0, False)
    assert expire(shard, seen(found), versioning=OFF) == 1
    assert rows(shard) == []
    assert shard.ask(GetUsage(bucket="b")).buckets == ()


def test_latest_version_goes_behind_a_marker_and_the_marker_when_it_is_alone(shard: Group) -> None:
    shard.send(put())
    (latest,) = walk(shard)
    assert expire(shard, seen(latest)) == 1
    assert [row.marker for row in rows(shard)] == [True, False]
    marker, version = walk(shard)
    assert not marker.alone
    assert expire(shard, seen(marker)) == 0, "it hides a version"
    assert expire(shard, seen(version)) == 1
    (marker,) = walk(shard)
    assert marker.alone
    assert expire(shard, seen(marker)) == 1
    assert rows(shard) == []


def test_version_that_is_the_latest_again_stays(shard: Group) -> None:
    shard.send(put(data=b"old"))
    newer = shard.send(put(data=b"new")).count
    old = walk(shard)[1]
    shard.send(delete_version(newer))
    assert expire(shard, seen(old)) == 0
    assert [row.etag for row in rows(shard)] == ["old"]


def test_latest_version_that_another_one_replaced_stays(shard: Group) -> None:
    shard.send(put(data=b"old"))
    (old,) = walk(shard)
    shard.send(put(data=b"new"))
    assert expire(shard, seen(old)) == 0
    assert len(rows(shard)) == 2


def test_version_that_was_written_or_described_anew_stays(shard: Group) -> None:
    shard.send(put(versioning=OFF))
    (old,) = walk(shard)
    shard.send(put(versioning=OFF))
    assert expire(shard, seen(old), versioning=OFF) == 0
    assert shard.ask(HeadObject(bucket="b", key="k")).object is not None


def test_locked_version_stays_until_its_time(shard: Group) -> None:
    old = shard.send(put()).count
    shard.send(put())
    until = shard.now_ms + 60_000
    shard.send(lock(old, Lock(mode=LockMode.GOVERNANCE, until_unix_ms=until)))
    aged = walk(shard)[1]
    assert expire(shard, seen(aged)) == 0
    shard.now_ms = until
    assert expire(shard, seen(aged)) == 1


def test_who_saw_the_bucket_before_it_changed_is_refused(shard: Group) -> None:
    shard.send(put())
    (found,) = walk(shard)
    shard.send(UnsealBucket(bucket="b", bucket_epoch=2))
    with pytest.raises(Conflict, match="changed meanwhile"):
        expire(shard, seen(found))


def test_command_takes_so_many_versions(shard: Group) -> None:
    one = Expired(key="k", version=NULL_VERSION, seen=LogIndex(1), newer=0)
    with pytest.raises(InvalidArgument):
        expire(shard, *[one] * (EXPIRED_MAX + 1))


def test_cursor_is_kept_until_it_is_emptied(shard: Group) -> None:
    assert shard.ask(GetCursor(bucket="b", name="walk")).value == b""
    assert not shard.send(SetCursor(bucket="b", name="walk", value=b"here")).existed
    assert shard.ask(GetCursor(bucket="b", name="walk")).value == b"here"
    assert shard.send(SetCursor(bucket="b", name="walk", value=b"")).existed
    assert shard.ask(GetCursor(bucket="b", name="walk")).value == b""


def test_cursor_goes_with_its_bucket(shard: Group) -> None:
    shard.send(SetCursor(bucket="b", name="walk", value=b"here"))
    shard.send(SealBucket(bucket="b", bucket_epoch=2))
    assert shard.ask(GetCursor(bucket="b", name="walk")).value == b""
    with pytest.raises(Busy):
        shard.send(SetCursor(bucket="b", name="walk", value=b"late"))


@pytest.mark.parametrize("command", [SetCursor(bucket="b", name="walk", value=b"x"), "expire"])
def test_shard_of_an_older_version_refuses(tmp_path: Path, command: Any) -> None:
    group = Group(tmp_path)
    try:
        assert group.ask(AgedVersions(bucket="b", prefix="", before=FAR)).versions == ()
        with pytest.raises(Conflict, match="version"):
            _ = expire(group) if command == "expire" else group.send(command)
        group.send(DeleteObject(bucket="b", key="k", bucket_epoch=1))
    finally:
        group.close()
