"""What operators see of conflicts, and what they decide."""

import os
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, InvalidArgument, NotFound, Unavailable
from dwd.base.formats.classification import DataClass, Retention
from dwd.base.limits import BLOCK_BYTES
from dwd.base.versions import LockMode, Versioning
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector
from dwd.meta.core.control.rows import Role
from dwd.meta.core.shard.replication import conflict_commands
from dwd.objects.context import read_current_bucket
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import ObjectHeaders
from dwd.regions.conflicts import inbox
from dwd.regions.conflicts.resolution import OpenConflict
from dwd.regions.replication import sender
from dwd.regions.replication.messages import Offer
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, World, federation
from tests.support.fakes.waiting import until
from tests.unit.regions.conflicts.conftest import call, clash, everywhere


async def test_both_sides_are_shown_and_a_stale_decision_is_refused(world: World) -> None:
    eu, us = world.sites
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"))
    shown = await call(us, "ShowConflict", key="k")
    assert [(s.region, s.size, s.preview) for s in (shown.loser, shown.current)] == [
        ("eu", 4, b"lost"),
        ("us", 3, b"won"),
    ]
    hidden = await call(us, "ShowConflict", key="k", role=Role.AUDITOR)
    assert hidden.loser.preview == hidden.current.preview == b""
    for current, data in ((False, b"lost"), (True, b"won")):
        assert b"".join([part.chunk async for part in call(eu, "GetConflictSide", key="k", current=current)]) == data

    row = await read_current_bucket(us.parts.objects, BUCKET, deadline=soon())
    record = await inbox.find_conflict(us.meta, BUCKET, "k", None, deadline=soon())
    await us.put("k", b"won", headers=ObjectHeaders(user={"by": "bob"}))
    with pytest.raises(Conflict, match="was changed"):
        await call(us, "ResolveConflict", key="k", seen=shown.seen, keep="loser")
    case = OpenConflict(context=us.parts.objects, row=row, record=record, who="ann")
    with pytest.raises(Conflict, match="was changed"):
        await case.keep_one(conflict_commands.Keep.LOSER, deadline=soon())

    shown = await call(us, "ShowConflict", key="k")
    assert (shown.differing, shown.overtaken, hidden.overtaken) == (["x-amz-meta-by"], True, False)
    await call(us, "ResolveConflict", key="k", seen=shown.seen, keep="current")
    await world.converge()
    assert await everywhere(world, "k") == b"won"
    (one,) = (await call(us, "ListConflictDecisions")).decisions
    assert (one.who, one.kept, one.loser_region, one.current_region) == ("ann", "current", "eu", "us")
    with pytest.raises(NotFound):
        await call(eu, "ShowConflict", key="k")


@pytest.mark.slow
@pytest.mark.usefixtures("no_trash")
async def test_losers_of_every_size_are_taken_without_their_customers_key(world: World) -> None:
    eu, us = world.sites
    secret, lost = os.urandom(32), {str(size): os.urandom(size) for size in (0, 100, 100_000, BLOCK_BYTES + 1)}
    writes = [write for key, data in lost.items() for write in ((eu, key, data), (us, key, b"won"))]
    await clash(world, *writes, encryption=Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=secret))
    with pytest.raises(InvalidArgument, match="customer-provided key"):
        await call(us, "ResolveConflict", key="100", keep="both")
    for one in (await call(us, "ListConflicts")).conflicts:
        await call(us, "ResolveConflict", key=one.key, id=one.id, seen=one.seen, keep="loser")
    await world.converge()
    assert {key: await everywhere(world, key, customer_key=secret) for key in lost} == lost
    assert us.rows("SELECT refs FROM manifests UNION SELECT refs FROM blocks") == [(1,)]
    assert (len(us.rows("SELECT 1 FROM inline_data")), eu.rows("SELECT 1 FROM displaced")) == (2, [])


async def test_keeping_both_overwrites_nothing(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us = world.sites
    lost = {"a": b"small", "b": os.urandom(100_000)}
    writes = [write for key, data in lost.items() for write in ((eu, key, data), (us, key, b"won"))]
    await clash(world, *writes, (eu, "a.old", b"other"), encryption=Encryption(mode=EncryptionMode.CLUSTER))
    assert not (await call(eu, "ListConflicts", region="us")).conflicts
    assert [one.key for one in (await call(eu, "ListConflicts", prefix="b")).conflicts] == ["b"]
    monkeypatch.setattr(conflict_commands, "RECORDS_PAGE_MAX", 1)
    first = await call(eu, "ListConflicts")
    second = await call(eu, "ListConflicts", after=first.next_after)
    assert ([one.key for one in (*first.conflicts, *second.conflicts)], second.next_after) == (["a", "b"], "")

    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    with pytest.raises(Conflict, match="exists"):
        await call(eu, "ResolveConflict", key="a", keep="both", suffix=".old")
    moved = {key: (await call(eu, "ResolveConflict", key=key, keep="both")).new_key for key in lost}
    await world.converge()
    assert {key: await everywhere(world, moved[key]) for key in lost} == lost
    assert [await everywhere(world, key) for key in ("a", "b", "a.old")] == [b"won", b"won", b"other"]


async def test_version_that_a_decision_writes_is_retained_as_its_tags_ask(world: World) -> None:
    eu, us = world.sites
    await clash(world, (eu, "k", b"lost"), (us, "k", b"won"), headers=ObjectHeaders(tags={"kind": "chart"}))
    classifier = Classifier(us.parts.objects)
    await classifier.set_label(BUCKET, Selector(tag=("kind", "chart")), DataClass.INTERNAL, lower=False)
    await classifier.set_retention(BUCKET, Retention(data_class=DataClass.INTERNAL, seconds=86_400), shorten=False)
    moved = (await call(us, "ResolveConflict", key="k", keep="both")).new_key
    assert (await us.objects.head(USER, BUCKET, moved, deadline=soon())).lock.mode is LockMode.COMPLIANCE


async def test_deleted_bucket_returns_for_a_record_that_its_deleter_had_not_seen(world: World) -> None:
    def us_is_mute(sender: str, _to: str, request: object) -> object:
        if sender == "us":
            raise Unavailable("test.cut", "the call was lost")
        return request

    eu, us = world.sites
    plain, world.wires.meddle = world.wires.meddle, us_is_mute
    await us.put("k", b"acknowledged")
    await eu.put("k", b"won")
    await eu.delete("k")
    await until(lambda: eu.rows("SELECT 1 FROM feeds JOIN shares USING (bucket) WHERE cursor = head"))
    await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    world.wires.meddle = plain
    await world.converge()
    assert (await call(eu, "ShowConflict", key="k")).loser.preview == b"acknowledged"
    with pytest.raises(Conflict, match="unresolved conflicts"):
        await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())


@pytest.mark.slow
async def test_closed_record_stays_closed_when_the_winner_comes_after_its_tombstone_was_collected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def hold_the_winner(_source: str, target: str, request: object) -> object:
        if target == "ap" and isinstance(request, Offer) and any(one.block for one in request.versions):
            raise Unavailable("test.held", "held back")
        return request

    monkeypatch.setattr(sender, "BACKOFF_SECONDS_MAX", 0.1)
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        world.wires.cut("us", "eu", "ap")
        await ap.put("k", b"lost")
        await world.eventually(lambda: eu.get("k"))
        await us.put("k", bytes(100_000))
        world.wires.meddle = hold_the_winner
        world.wires.heal()
        await until(lambda: ap.rows("SELECT 1 FROM displaced"))
        await call(eu, "ResolveConflict", key="k", seen=(await call(eu, "ShowConflict", key="k")).seen, keep="current")
        await world.eventually(ap.collect_tombstones)
        assert await ap.get("k") == b"lost"
        world.wires.meddle = lambda _source, _target, request: request
        await world.converge()
        assert await everywhere(world, "k") == bytes(100_000)
        assert not any(site.rows("SELECT 1 FROM displaced") for site in world.sites)
