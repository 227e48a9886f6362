"""Looking up a restore's keys in bulk gives the same tables and answers as looking up each, as release 1.3 does."""

import shutil
from contextlib import closing
from dataclasses import replace

import pytest

from dwd.base.blocks import BundleMember
from dwd.base.errors import Conflict
from dwd.base.versions import LATEST, NULL_VERSION, Versioning
from dwd.meta.core.shard.changelog.commands import SetHold
from dwd.meta.core.shard.replication import inbound
from dwd.meta.core.shard.replication.commands import ShareBucket
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore import apply, read
from dwd.meta.core.shard.restore.commands import (
    InspectVersions,
    OpenVigil,
    PlaceVersions,
    SoughtVersion,
    VersionPlacement,
)
from tests.support.fakes.meta_group import Group, block, content_hash
from tests.support.meta.versions import newest, put

OBSERVERS = [
    SetHold(hold="one", prefix="", bytes_max=10**6),
    ShareBucket(bucket="b", created=1, identity=1, own=1, peers=(2,)),
    OpenVigil(job=2, bucket="b", prefix=""),
]
KEYS = ("absent", "earlier", "in block", "inline", "meanwhile", "member 1", "member 2")


def placement(key, modified=50, *, name=NULL_VERSION, **data):
    size = 50 if "member" in data else 100
    content = Content(size=size, etag="e", modified=modified)
    return VersionPlacement(slot=Slot(key=key, name=name), content=content, **data or {"inline": bytes(100)})


def member(key, start):
    return placement(key, block=block(2), member=BundleMember(start=start, length=50, crc32c=1))


def place(*placements, versioning=Versioning.OFF):
    return PlaceVersions(job=1, bucket="b", bucket_epoch=1, versioning=versioning, placements=placements)


def restore(directory, versioning):
    placements = [
        *(placement(key) for key in ("inline", "earlier", "meanwhile", "inline")),
        placement("in block", block=block(1)),
        member("member 1", 0),
        member("member 2", 50),
        replace(placement("absent"), over=60),
        *([placement("inline", 70, name=70), placement("earlier", 70, name=70)] if versioning else []),
    ]
    names = ((NULL_VERSION, 50), (NULL_VERSION, 70), (LATEST, 0), (50, 50), (70, 70))
    sought = tuple(SoughtVersion(slot=Slot(key=key, name=name), modified=at) for key in KEYS for name, at in names)
    with closing(Group(directory)) as shard:
        shard.sequence = 1_000
        count = shard.send(place(*placements, versioning=versioning)).count
        answers = [shard.ask(InspectVersions(job=1, bucket="b", sought=sought, whole=whole)) for whole in (False, True)]
        return count, answers, content_hash(shard.machine.live.path)


@pytest.mark.parametrize(("versioning", "count"), [(Versioning.OFF, 4), (Versioning.ENABLED, 8)])
def test_tables_and_answers_are_the_same_as_with_single_lookups(tmp_path, monkeypatch, versioning, count):
    (tmp_path / "together").mkdir()
    with closing(newest(tmp_path / "together")) as shard:
        earlier, meanwhile = (put(key, versioning=versioning) for key in ("earlier", "meanwhile"))
        for command in (*OBSERVERS, earlier, OpenVigil(job=1, bucket="b", prefix=""), meanwhile):
            shard.send(command)
    shutil.copytree(tmp_path / "together", tmp_path / "singly")
    together = restore(tmp_path / "together", versioning)
    monkeypatch.setattr(apply, "_find_vacant_keys", lambda *_: set())
    monkeypatch.setattr(read, "_inspect_simple", lambda *_: None)
    assert together == restore(tmp_path / "singly", versioning)
    assert together[0] == count


def test_bundle_is_collected_when_none_of_its_versions_is_restored(tmp_path):
    with closing(newest(tmp_path)) as shard:
        shard.send(OpenVigil(job=1, bucket="b", prefix=""))
        for key in "ab":
            shard.send(put(key, versioning=Versioning.OFF))
        assert shard.send(place(member("a", 0), member("b", 50))).count == 0
        assert (shard.sql("SELECT block FROM gc"), shard.sql("SELECT * FROM bundles")) == ([(block(2).block,)], [])


def test_bundle_is_refused_before_its_shard_version(tmp_path, monkeypatch):
    monkeypatch.setattr(inbound, "BATCHES_VERSION", 1_000)
    with closing(newest(tmp_path)) as shard:
        shard.send(OpenVigil(job=1, bucket="b", prefix=""))
        with pytest.raises(Conflict, match="bundles"):
            shard.send(place(placement("inline"), member("a", 0), member("b", 50)))
        assert not shard.sql("SELECT * FROM objects")
