"""Expiring objects together leaves the same tables as expiring them one by one, which earlier releases do."""

import shutil
from contextlib import closing
from dataclasses import replace

import pytest

from dwd.base.blocks import BundleMember, Handoff
from dwd.base.notifications import OFFERED, encode_rules
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard import expire, objects
from dwd.meta.core.shard.changelog.commands import SetHold
from dwd.meta.core.shard.commands import CopyInsideShard, Expired, ExpireVersions, PutObject, ReplaceBlock
from dwd.meta.core.shard.outbox.commands import SetSubscription
from dwd.meta.core.shard.replication.commands import ShareBucket
from dwd.meta.core.shard.restore.commands import OpenVigil
from tests.support.fakes.meta_group import Group, block, content_hash
from tests.support.meta.versions import newest, put
from tests.support.objects.notifications import RULE

EVERY_EVENT = encode_rules((replace(RULE, events=tuple(sorted(OFFERED)), prefix=""),))
OBSERVERS = {
    "none": [],
    "backups": [SetHold(hold="one", prefix="c", bytes_max=10**6), SetHold(hold="two", prefix="co", bytes_max=10**6)],
    "replication": [ShareBucket(bucket="b", created=1, identity=1, own=1, peers=(2,))],
    "notifications": [SetSubscription(bucket="b", revision=1, owner="al", rules=EVERY_EVENT)],
    "restore": [OpenVigil(job=1, bucket="b", prefix="")],
}


def put_blocks(key, *blocks, **more):
    size = more.pop("size", sum(stored.plain_length for stored in blocks))
    return PutObject(bucket="b", key=key, bucket_epoch=1, size=size, etag="e", blocks=blocks, **more)


def copy(source, key):
    return CopyInsideShard(bucket="b", key=key, bucket_epoch=1, source_bucket="b", source_key=source, source_etag="e")


def put_member(key, start):
    member = BundleMember(start=start, length=50, crc32c=1)
    return put_blocks(key, block(20), size=50, member=member, bundle_key="member-0")


WRITES = [
    put("inline", versioning=Versioning.OFF),
    put_blocks("plain", block(1)),
    put_blocks("packed", block(2, plain=300, packing=1)),
    put_blocks("several", block(3), replace(block(4), profile="replica-3"), replace(block(5), layout_epoch=2)),
    put_blocks("cold", block(6), storage_class="COLD"),
    put_blocks("missing", block(7, missing=(1,))),
    put_blocks("handed-off", block(8, handoffs=(Handoff(index=0, device=9),))),
    put_blocks("weak", block(9, wanted="rs-6-3")),
    put_blocks("re-encoded", block(10)),
    ReplaceBlock(old=block(10), new=replace(block(11), crc32c=10)),
    put_blocks("shared", block(12)),
    copy("shared", "shared-too"),
    put_blocks("original", block(13)),
    copy("original", "copy"),
    put_blocks("kept", block(14)),
    copy("kept", "of-kept"),
    put_member("member-0", 0),
    put_member("member-1", 50),
]


def fill(directory, observers):
    """Returns a candidate for every object but one, in another order than that of the keys."""
    directory.mkdir()
    with closing(newest(directory)) as shard:
        for command in (*observers, *WRITES):
            shard.send(command)
        rows = shard.sql("SELECT CAST(key AS TEXT), changed FROM objects ORDER BY changed DESC")
    return [Expired(key=key, version=NULL_VERSION, seen=seen, newer=0) for key, seen in rows if key != "kept"]


def apply(directory, candidates):
    """Returns the number of expired objects, and a hash of all tables, the state hash included."""
    command = ExpireVersions(bucket="b", bucket_epoch=1, versioning=Versioning.OFF, versions=tuple(candidates))
    with closing(Group(directory)) as shard:
        shard.sequence = 1_000
        return shard.send(command).count, content_hash(shard.machine.live.path)


@pytest.mark.parametrize("observers", OBSERVERS)
def test_tables_are_the_same_as_after_expiry_one_by_one(tmp_path, monkeypatch, observers):
    candidates = fill(tmp_path / "together", OBSERVERS[observers])
    shutil.copytree(tmp_path / "together", tmp_path / "singly")
    with monkeypatch.context() as patched:
        patched.setattr(objects, "remove", None)
        together = apply(tmp_path / "together", candidates)
    monkeypatch.setattr(expire, "_find_if_all_unchanged", lambda *_: {})
    assert together == apply(tmp_path / "singly", candidates)
    assert together[0] == len(candidates)


@pytest.mark.parametrize("change", [{"seen": 1}, {"newer": 1}, {"version": 5}, {"key": "absent"}, {"key": "plain"}])
def test_candidate_that_does_not_qualify_stays_while_the_others_expire(tmp_path, change):
    first, *others = fill(tmp_path / "shard", [])
    assert apply(tmp_path / "shard", [replace(first, **change), *others])[0] == len(others)
    with closing(Group(tmp_path / "shard")) as shard:
        assert shard.sql("SELECT CAST(key AS TEXT) FROM objects ORDER BY key") == [("kept",), (first.key,)]
