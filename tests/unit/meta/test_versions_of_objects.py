"""Versions of objects: what each command keeps, what reads and listings show, held to a model."""

import tempfile
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.clock import Rng
from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import Stamp
from dwd.base.versions import CURRENT, LATEST, NULL_VERSION, Lock, LockMode, Versioning
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import (
    ChosenPart,
    CompleteUpload,
    CopyInsideShard,
    CreateUpload,
    DeleteSeen,
    DescribeObject,
    ExpireAbandoned,
    LockVersion,
    Precondition,
    PutPart,
)
from dwd.meta.core.shard.queries import (
    FindCompleted,
    GcPage,
    GetObject,
    GetUsage,
    HeadObject,
    ListObjects,
    ListVersions,
)
from dwd.meta.core.shard.rows import ObjectRow
from tests.support.fakes.meta_group import EPOCH_MS, Group, block
from tests.support.fakes.virtual_time import SeededRng
from tests.support.meta.versions import ENABLED, OFF, SUSPENDED, delete, delete_version, lock, newest, put

FAR = Stamp(1 << 62)
KEYS = ("a/1", "a/2", "b", "c/x/1", "d")


@pytest.fixture
def shard(tmp_path: Path) -> Any:
    group = newest(tmp_path)
    yield group
    group.close()


def versions(shard: Group, **changes: Any) -> list[ObjectRow]:
    return list(shard.ask(ListVersions(bucket="b", **changes)).versions)


def head(shard: Group, version: int = CURRENT, key: str = "k") -> ObjectRow | None:
    return shard.ask(HeadObject(bucket="b", key=key, version=version)).object


def test_versions_are_kept_and_read_by_name(shard: Group) -> None:
    first = shard.send(put(data=b"one"))
    second = shard.send(put(data=b"two"))

    assert [row.etag for row in versions(shard)] == ["two", "one"]
    assert [row.latest for row in versions(shard)] == [True, False]
    answer = shard.ask(GetObject(bucket="b", key="k", version=first.count))
    assert answer.inline == b"one"
    assert answer.object is not None
    assert (answer.object.version, first.count) == (first.stamp, first.stamp)
    assert shard.ask(GetObject(bucket="b", key="k")).inline == b"two"
    found = head(shard, LATEST)
    assert found is not None
    assert found.version == second.count


def test_object_of_before_becomes_the_null_version(shard: Group) -> None:
    shard.send(put(data=b"before", versioning=OFF))
    assert head(shard, NULL_VERSION) == head(shard, LATEST)
    shard.send(put(data=b"after"))
    assert [(row.etag, row.version == NULL_VERSION) for row in versions(shard)] == [("after", False), ("before", True)]
    found = head(shard, NULL_VERSION)
    assert found is not None
    assert found.etag == "before"


def test_suspended_bucket_replaces_only_the_null_version(shard: Group) -> None:
    kept = shard.send(put(data=b"kept"))
    for data in (b"null 1", b"null 2"):
        assert shard.send(put(data=data, versioning=SUSPENDED)).count == NULL_VERSION
    assert [row.etag for row in versions(shard)] == ["null 2", "kept"]
    marker = shard.send(delete(versioning=SUSPENDED))
    assert marker.count == NULL_VERSION
    assert [(row.marker, row.version) for row in versions(shard)] == [(True, NULL_VERSION), (False, kept.count)]


def test_marker_hides_the_object_until_it_is_deleted(shard: Group) -> None:
    shard.send(put(data=b"hidden"))
    marker = shard.send(delete())
    assert head(shard) is None
    assert shard.ask(ListObjects(bucket="b")).objects == ()
    latest = head(shard, LATEST)
    assert latest is not None
    assert (latest.marker, latest.version) == (True, marker.count)

    gone = shard.send(delete_version(marker.count))
    assert (gone.existed, gone.more) == (True, True)
    found = head(shard)
    assert found is not None
    assert found.etag == "hidden"


def test_marker_is_left_where_nothing_was(shard: Group) -> None:
    shard.send(delete("nothing"))
    assert [row.marker for row in versions(shard)] == [True]


def test_bytes_go_with_their_version_and_not_before(shard: Group) -> None:
    old = shard.send(put(size=100, inline=None, blocks=(block(1),)))
    shard.send(put(size=100, inline=None, blocks=(block(2),)))
    shard.send(delete())
    assert shard.ask(GcPage(before=FAR)).rows == ()
    shard.send(delete_version(old.count))
    assert [row.stored for row in shard.ask(GcPage(before=FAR)).rows] == [block(1)]


def test_copy_takes_the_version_named(shard: Group) -> None:
    old = shard.send(put(size=100, inline=None, etag="old", blocks=(block(1),)))
    shard.send(put(size=100, inline=None, etag="new", blocks=(block(2),)))
    copy = CopyInsideShard(
        bucket="b",
        key="k",
        bucket_epoch=1,
        source_bucket="b",
        source_key="k",
        source_etag="old",
        source_version=old.count,
        versioning=ENABLED,
    )
    shard.send(copy)
    assert [row.etag for row in versions(shard)] == ["old", "new", "old"]
    shard.send(delete_version(old.count))
    assert shard.ask(GcPage(before=FAR)).rows == (), "the copy still needs the block"


def test_condition_looks_at_the_latest_version(shard: Group) -> None:
    shard.send(put(data=b"one"))
    with pytest.raises(Conflict):
        shard.send(put(data=b"two", precondition=Precondition(if_none_match=("*",))))
    shard.send(delete())
    shard.send(put(data=b"two", precondition=Precondition(if_none_match=("*",))))


def test_shard_of_an_older_version_refuses_to_keep_versions(tmp_path: Path) -> None:
    group = Group(tmp_path)
    try:
        with pytest.raises(Conflict, match="version"):
            group.send(put())
        group.send(put(versioning=OFF))
        assert head(group, LATEST) == head(group, NULL_VERSION)
        assert head(group, 77 << 40) is None
        assert [row.version for row in versions(group)] == [NULL_VERSION]
    finally:
        group.close()


class TestLocks:
    def test_compliance_holds_until_its_time(self, shard: Group) -> None:
        until = EPOCH_MS + 60_000
        name = shard.send(put(lock=Lock(mode=LockMode.COMPLIANCE, until_unix_ms=until))).count
        with pytest.raises(PermissionDenied):
            shard.send(delete_version(name, bypass=True))
        with pytest.raises(PermissionDenied):
            shard.send(lock(name, Lock(mode=LockMode.COMPLIANCE, until_unix_ms=until - 1), bypass=True))
        with pytest.raises(PermissionDenied):
            shard.send(lock(name, Lock(mode=LockMode.GOVERNANCE, until_unix_ms=until + 1), bypass=True))
        shard.send(lock(name, Lock(mode=LockMode.COMPLIANCE, until_unix_ms=until + 1)))
        shard.now_ms = until + 1
        assert shard.send(delete_version(name)).existed

    def test_governance_gives_way_to_who_may_pass_it(self, shard: Group) -> None:
        name = shard.send(put(lock=Lock(mode=LockMode.GOVERNANCE, until_unix_ms=EPOCH_MS + 60_000))).count
        with pytest.raises(PermissionDenied):
            shard.send(delete_version(name))
        with pytest.raises(PermissionDenied):
            shard.send(lock(name, Lock()))
        assert shard.send(delete_version(name, bypass=True)).existed

    def test_legal_hold_has_no_end(self, shard: Group) -> None:
        name = shard.send(put()).count
        shard.send(LockVersion(bucket="b", key="k", bucket_epoch=1, version=LATEST, hold=True))
        shard.now_ms += 10**12
        with pytest.raises(PermissionDenied):
            shard.send(delete_version(name, bypass=True))
        shard.send(LockVersion(bucket="b", key="k", bucket_epoch=1, version=name, hold=False))
        assert shard.send(delete_version(name)).existed

    def test_lock_is_refused_where_versions_are_not_kept(self, shard: Group) -> None:
        with pytest.raises(InvalidArgument):
            shard.send(put(versioning=OFF, lock=Lock(hold=True)))
        with pytest.raises(NotFound):
            shard.send(lock(LATEST, Lock(mode=LockMode.GOVERNANCE, until_unix_ms=1)))


def test_description_changes_the_version_seen_or_nothing(shard: Group) -> None:
    old = shard.send(put(data=b"one"))
    shard.send(put(data=b"two"))
    seen = head(shard, LATEST)
    assert seen is not None
    change = DescribeObject(bucket="b", key="k", bucket_epoch=1, version=LATEST, headers=b"new", seen=seen.changed)
    shard.send(change)
    with pytest.raises(Conflict):
        shard.send(change)
    current, before = head(shard), head(shard, old.count)
    assert current is not None
    assert before is not None
    assert (current.headers, current.modified, before.headers) == (b"new", seen.modified, b"")


def test_completed_upload_answers_again_until_it_is_forgotten(shard: Group) -> None:
    upload = "ab" * 16
    shard.send(CreateUpload(bucket="b", key="k", bucket_epoch=1, upload=upload))
    part = PutPart(
        bucket="b", key="k", bucket_epoch=1, upload=upload, number=1, size=100, etag="p", staged=9, blocks=(block(1),)
    )
    shard.send(part)
    complete = CompleteUpload(
        bucket="b",
        key="k",
        bucket_epoch=1,
        upload=upload,
        parts=(ChosenPart(number=1, etag="p"),),
        etag="whole-1",
        versioning=ENABLED,
    )
    first = shard.send(complete)
    shard.send(put(data=b"newer"))
    again = shard.send(complete)
    assert (again.count, again.size) == (first.count, 100)
    assert [row.etag for row in versions(shard)] == ["newer", "whole-1"]
    found = shard.ask(FindCompleted(bucket="b", key="k", upload=upload)).completed
    assert found is not None
    assert (found.version, found.etag) == (first.count, "whole-1")

    shard.send(ExpireAbandoned(lists_before=FAR, uploads_before=FAR, limit=100))
    with pytest.raises(NotFound):
        shard.send(complete)


@pytest.mark.parametrize("versioning", Versioning)
def test_page_of_versions_costs_the_same_however_many_there_are(shard: Group, versioning: Versioning) -> None:
    def cost(**behind: Any) -> int:
        return shard.steps(lambda: versions(shard, limit=2, **behind))

    made = [shard.send(put(f"k{n:03}", versioning=versioning)) for n in range(8)]
    few = cost()
    for n in range(8, 80):
        shard.send(put(f"k{n:03}", versioning=versioning))
        made.append(shard.send(put("a", versioning=versioning)))
    assert cost() <= 2 * few
    assert cost(after_key="a", after_version=made[-1].stamp) <= 2 * few


def test_listing_goes_on_behind_a_null_version_that_was_replaced(shard: Group) -> None:
    shard.send(put(data=b"old"))
    shard.send(put(data=b"null", versioning=SUSPENDED))
    page = shard.ask(ListVersions(bucket="b", limit=1))
    assert [row.etag for row in page.versions] == ["null"]
    shard.send(put(data=b"another", versioning=SUSPENDED))
    assert [row.etag for row in versions(shard, after_key=page.next_key, after_version=page.next_version)] == ["old"]
    shard.send(delete_version(NULL_VERSION))
    assert [row.etag for row in versions(shard, after_key=page.next_key, after_version=page.next_version)] == ["old"]


def test_writer_that_saw_the_bucket_before_it_kept_versions_destroys_none(shard: Group) -> None:
    kept = shard.send(put(bucket_epoch=2, size=100, inline=None, blocks=(block(1),)))
    late = shard.outcome(put(bucket_epoch=1, versioning=OFF))
    assert isinstance(late, Conflict)
    assert late.code == "meta.bucket_stale"
    assert shard.send(delete_version(kept.count, bucket_epoch=2)).existed


@dataclass
class Model:
    """S3's rules, as a list of (stamp, is null, marker, etag) for each key, newest first. `before` is what the bucket
    was until its last change: who saw it then may still write that way.
    """

    versioning: Versioning = OFF
    before: Versioning = OFF
    epoch: int = 1
    keys: dict[str, list[tuple[int, bool, bool, str]]] = field(default_factory=dict)

    def change(self, versioning: Versioning) -> None:
        self.before, self.versioning, self.epoch = self.versioning, versioning, self.epoch + 1

    def write(self, key: str, stamp: int, etag: str, versioning: Versioning, *, marker: bool) -> None:
        found = self.keys.setdefault(key, [])
        if versioning is not ENABLED:
            found[:] = [one for one in found if not one[1]]
        if not (marker and versioning is OFF):
            found.insert(0, (stamp, versioning is not ENABLED, marker, etag))

    def drop(self, key: str, name: int) -> None:
        found = self.keys.get(key, [])
        found[:] = [one for one in found if (NULL_VERSION if one[1] else one[0]) != name]

    def listed(self) -> list[tuple[str, int, bool, str, bool]]:
        return [
            (key, NULL_VERSION if null else stamp, marker, etag, place == 0)
            for key in sorted(self.keys)
            for place, (stamp, null, marker, etag) in enumerate(self.keys[key])
        ]


@pytest.mark.parametrize("seed", range(12))
def test_any_history_lists_as_the_model_does(seed: int) -> None:
    chance = SeededRng(seed)
    model = Model()
    with tempfile.TemporaryDirectory() as directory:
        shard = newest(Path(directory))
        for step in range(120):
            if step in {20, 60, 90}:
                model.change(ENABLED if step != 60 else SUSPENDED)
            key = KEYS[chance.below(len(KEYS))]
            _take_step(shard, model, key, str(step), chance)
        expected = model.listed()
        assert _told(versions(shard)) == expected
        assert _paged(shard, chance) == expected
        current = [(row.key, row.etag) for row in shard.ask(ListObjects(bucket="b")).objects]
        assert current == [(key, etag) for key, _, marker, etag, latest in expected if latest and not marker]
        usage = shard.ask(GetUsage(bucket="b")).buckets
        assert sum(one.objects for one in usage) == len(expected)
        assert sum(one.bytes for one in usage) == sum(len(etag) for _, _, marker, etag, _ in expected if not marker)
        rolled = shard.ask(ListVersions(bucket="b", delimiter="/"))
        assert {row.key for row in rolled.versions} == {key for key, *_ in expected if "/" not in key}
        assert set(rolled.prefixes) == {key.partition("/")[0] + "/" for key, *_ in expected if "/" in key}
        shard.close()


def _take_step(shard: Group, model: Model, key: str, etag: str, chance: Rng) -> None:
    kind = chance.uniform(0, 1)
    if kind < 0.75:
        marker = kind >= 0.5
        late, now = (model.epoch - 1, model.before), (model.epoch, model.versioning)
        for epoch, versioning in (late, now) if chance.below(3) == 0 else (now,):
            facts: dict[str, Any] = {"versioning": versioning, "bucket_epoch": epoch}
            outcome = shard.outcome(delete(key, **facts) if marker else put(key, etag.encode(), **facts))
            if isinstance(outcome, Receipt):
                model.write(key, outcome.stamp, "" if marker else etag, versioning, marker=marker)
                return
        raise AssertionError(f"who knows the bucket as it is was refused: {outcome!r}")
    names = [name for one, name, *_ in model.listed() if one == key] or [NULL_VERSION]
    name = names[chance.below(len(names))]
    shard.send(delete_version(name, key, bucket_epoch=model.epoch))
    model.drop(key, name)


def _told(rows: list[ObjectRow]) -> list[tuple[str, int, bool, str, bool]]:
    return [(row.key, row.version, row.marker, row.etag, row.latest) for row in rows]


def _paged(shard: Group, chance: Rng) -> list[tuple[str, int, bool, str, bool]]:
    found: list[ObjectRow] = []
    key, version = "", 0
    while True:
        page = shard.ask(ListVersions(bucket="b", after_key=key, after_version=version, limit=1 + chance.below(4)))
        found += page.versions
        if not page.truncated:
            return _told(found)
        key, version = page.next_key, page.next_version


@pytest.mark.parametrize("versioning", [OFF, ENABLED])
def test_object_that_changed_since_it_was_seen_is_not_deleted(shard: Group, versioning: Versioning) -> None:
    shard.send(put(data=b"one", versioning=versioning))
    seen = head(shard)
    assert seen is not None
    command = DeleteSeen(bucket="b", key="k", bucket_epoch=1, versioning=versioning, seen=seen.changed)
    shard.send(put(data=b"one", versioning=versioning))
    refused = shard.outcome(command)
    assert isinstance(refused, Conflict)
    assert refused.code == "meta.object_changed"
    again = head(shard)
    assert again is not None
    assert shard.send(replace(command, seen=again.changed)).existed
    assert head(shard) is None
