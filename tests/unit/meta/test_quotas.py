"""Quotas: kept in control, and held to by the shard at the moment of each write."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.ids import CONTROL_GROUP
from dwd.base.versions import Versioning
from dwd.meta.core.control import quotas
from dwd.meta.core.control.commands import (
    NO_QUOTA,
    BeginDeleteBucket,
    CreateBucket,
    CreateUser,
    DeleteUser,
    FinishDeleteBucket,
    Holder,
    Quota,
    SetQuota,
)
from dwd.meta.core.idempotency import Once
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ChosenPart, CompleteUpload, CopyInsideShard, CreateUpload, PutPart
from dwd.meta.core.shard.rows import Room
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.meta_group import Group, block
from tests.support.meta.versions import newest, put

OFF, ENABLED, SUSPENDED = Versioning.OFF, Versioning.ENABLED, Versioning.SUSPENDED
TIGHT = Room(bytes=10, objects=2)


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    group = newest(tmp_path)
    yield group
    group.close()


def refused(shard: Group, command: Any) -> bool:
    try:
        shard.send(command)
    except PermissionDenied as error:
        return error.code == "meta.quota_exceeded"
    return False


def test_bucket_grows_to_its_room_and_not_past_it(shard: Group) -> None:
    assert not refused(shard, put("a", b"12345", versioning=OFF, room=TIGHT))
    assert refused(shard, put("b", b"123456", versioning=OFF, room=TIGHT))
    assert not refused(shard, put("b", b"12345", versioning=OFF, room=TIGHT))
    assert refused(shard, put("c", b"", versioning=OFF, room=TIGHT)), "a third object"
    assert not refused(shard, put("a", b"1", versioning=OFF, room=TIGHT)), "less than before"
    assert not refused(shard, put("a", b"1234", versioning=OFF, room=replace(TIGHT, bytes=9)))


def test_request_that_found_no_room_is_carried_out_when_it_comes_again(shard: Group) -> None:
    once = Once(key=b"k" * 32, request=b"r" * 32)
    command = put("a", b"x" * 20, versioning=OFF)
    assert isinstance(shard.outcome(replace(command, room=TIGHT), once=once), PermissionDenied)
    assert isinstance(shard.outcome(command, once=once), Receipt)


def test_object_that_shrinks_is_taken_where_the_quota_is_passed_already(shard: Group) -> None:
    shard.send(put("a", b"x" * 50, versioning=OFF))
    assert not refused(shard, put("a", b"x" * 40, versioning=OFF, room=TIGHT))


def test_every_version_counts_unless_it_is_replaced(shard: Group) -> None:
    assert not refused(shard, put(data=b"1234", room=TIGHT))
    assert not refused(shard, put(data=b"1234", versioning=SUSPENDED, room=TIGHT))
    assert refused(shard, put(data=b"1", room=TIGHT))
    assert not refused(shard, put(data=b"123456", versioning=SUSPENDED, room=TIGHT))
    assert refused(shard, put(data=b"1234567", versioning=SUSPENDED, room=TIGHT))


def test_copy_and_completed_upload_count(shard: Group) -> None:
    shard.send(put("k", inline=None, size=100, etag="e", blocks=(block(1),), versioning=OFF))
    copy = CopyInsideShard(
        bucket="b", key="copy", bucket_epoch=1, source_bucket="b", source_key="k", source_etag="e", headers=b"c"
    )
    assert refused(shard, replace(copy, room=Room(bytes=199, objects=9)))
    upload = "a" * 32
    shard.send(CreateUpload(bucket="b", key="u", bucket_epoch=1, upload=upload))
    part = PutPart(
        bucket="b", key="u", bucket_epoch=1, upload=upload, number=1, size=100, etag="p", staged=7, blocks=(block(2),)
    )
    shard.send(part)
    parts = (ChosenPart(number=1, etag="p"),)
    complete = CompleteUpload(bucket="b", key="u", bucket_epoch=1, upload=upload, parts=parts, etag="e-1")
    assert refused(shard, replace(complete, room=Room(bytes=199, objects=9)))
    assert not refused(shard, replace(complete, room=Room(bytes=200, objects=9)))


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    group = Group(tmp_path, CONTROL_GROUP)
    group.send(CreateUser(name="ann"))
    group.send(CreateBucket(name="b", owner="ann", profile="auto"))
    yield group
    group.close()


def quota(control: Group, holder: Holder, name: str) -> Quota:
    position = control.machine.position().index
    return control.reader.run_in_transaction(lambda reader: quotas.read_quota(reader, holder, name), index_min=position)


def test_quota_is_kept_until_it_is_taken_back_or_its_holder_goes(control: Group) -> None:
    wanted = SetQuota(holder=Holder.BUCKET, name="b", quota=Quota(bytes=5))
    with pytest.raises(Conflict, match="version"):
        control.send(wanted)
    for version in range(control.machine.version() + 1, NEWEST + 1):
        control.send(SetVersion(version=version))
    assert not control.send(wanted).existed
    assert control.send(replace(wanted, quota=Quota(objects=7))).existed
    assert quota(control, Holder.BUCKET, "b") == Quota(objects=7)
    assert quota(control, Holder.USER, "b") == NO_QUOTA
    assert control.send(replace(wanted, quota=NO_QUOTA)).existed
    assert quota(control, Holder.BUCKET, "b") == NO_QUOTA

    control.send(wanted)
    control.send(SetQuota(holder=Holder.USER, name="ann", quota=Quota(bytes=5)))
    control.send(FinishDeleteBucket(name="b", epoch=control.send(BeginDeleteBucket(name="b")).count))
    control.send(DeleteUser(name="ann"))
    assert quota(control, Holder.BUCKET, "b") == quota(control, Holder.USER, "ann") == NO_QUOTA
    with pytest.raises(NotFound):
        control.send(wanted)
    with pytest.raises(InvalidArgument):
        control.send(replace(wanted, quota=Quota(bytes=-1)))
