"""Strong buckets of two holders and a witness, through S3 and the admin service."""

import asyncio
import os

import pytest

from dwd.api.admin.rpc import bucket_regions
from dwd.base.errors import InvalidArgument, OutcomeUnknown, PermissionDenied, SafetyRefused, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.base.regions import RegionState
from dwd.base.versions import Versioning
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.core.shard.strong.commands import CastVote
from dwd.regions.replication.messages import Offer
from dwd.regions.strong import reconciler
from dwd.regions.strong.messages import AskToVote
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, World
from tests.support.fakes.waiting import until
from tests.support.regions.replication import configure, doors, refused, without
from tests.support.regions.strong import (
    declare,
    lose,
    make_strong,
    world,
)

__all__ = ["world"]  # a fixture

LOCAL, NEW = {"x-dwd-consistency": "local"}, {"if-none-match": "*"}
EXPIRY = (
    b"<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>"
    b"</LifecycleConfiguration>"
)


@pytest.mark.slow
async def test_one_racer_wins_and_what_needs_no_vote_is_refused(world: World) -> None:
    await make_strong(world)
    info = (await configure(world.sites[0])).strong
    assert (info.state, info.voters, info.majority, info.survives_region) == ("active", ["eu", "us", "ap"], 2, True)
    bodies = [os.urandom(BLOCK_BYTES + 1), b"small"]
    async with doors(world) as (eu, us, _):
        racers = (door.call("PUT", "/bkt/k", body, NEW | LOCAL) for door, body in zip((eu, us), bodies, strict=True))
        statuses = [answer.status for answer in await asyncio.gather(*racers)]
        assert sorted(statuses) == [200, 412]
        for door in (eu, us):
            assert (await door.call("GET", "/bkt/k")).body == bodies[statuses.index(200)]
        assert not world.sites[2].rows("SELECT 1 FROM drafts UNION SELECT 1 FROM objects UNION SELECT 1 FROM blocks")

        versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        refused(await us.call("PUT", "/bkt?versioning", versioning), 501, "versioning")
        refused(await us.call("PUT", "/bkt?lifecycle", EXPIRY), 501, "expire")
        refused(await us.call("DELETE", "/bkt/k?tagging"), 501, "tags")
        refused(await us.call("DELETE", "/bkt"), 501, "deleting the bucket")
        with pytest.raises(InvalidArgument, match="excluding a voting region"):
            await configure(world.sites[0], regions=["eu"])

        etag = (await eu.call("PUT", "/bkt/seen", b"1")).headers["etag"]
        assert (await us.call("DELETE", "/bkt/seen", b"", {"x-amz-if-match-size": "2"})).status == 412
        assert (await us.call("DELETE", "/bkt/seen", b"", {"x-amz-if-match-size": "1", "if-match": etag})).status == 204
        assert (await us.call("DELETE", "/bkt/k?versionId=null")).status == 204
        assert b"<Key>" not in (await eu.call("GET", "/bkt?versions")).body


@pytest.mark.slow
async def test_a_majority_serves_while_a_holder_is_lost_and_a_minority_refuses(world: World) -> None:
    first = world.sites[0]
    await make_strong(world)
    async with doors(world) as (eu, us, _):
        for key in ("k", "gone"):
            assert (await us.call("PUT", f"/bkt/{key}", b"old")).status == 200
        without(world, "us")
        for method, path in (("GET", "/bkt/k"), ("GET", "/bkt"), ("DELETE", "/bkt/k")):
            refused(await us.call(method, path), 503, "needs 2 of 3 regions")
        assert (await us.call("GET", "/bkt/k", b"", LOCAL)).body == (await eu.call("GET", "/bkt/k")).body == b"old"
        assert (await eu.call("DELETE", "/bkt/gone")).status == 204
        refused(await eu.call("PUT", "/bkt/k", b"new"), 503, "no second region stored the data")
        with pytest.raises(Unavailable, match="requires every region"):
            await configure(first, consistency="local")

        await declare(first, "us", RegionState.FENCED)
        assert (await eu.call("PUT", "/bkt/k", b"new")).status == 200
        with pytest.raises(SafetyRefused, match="in only one region"):
            await configure(first, survive_region=True)
        without(world, "eu")
        refused(await us.call("GET", "/bkt/k"), 503, "has not reached this region")
        assert (await us.call("GET", "/bkt/gone")).status == 404

        await declare(world.sites[1], "eu", RegionState.REMOVED)
        assert (await configure(world.sites[1], consistency="local")).consistency == "local"
        assert (await us.call("GET", "/bkt/k")).body == b"old"


async def test_a_pact_waits_for_earlier_writes_and_shards_refuse_who_has_not_heard(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us, ap = world.sites
    lose(world, Offer)
    await us.put("k", b"earlier")
    with monkeypatch.context() as hurried:
        hurried.setattr(bucket_regions, "SWITCH_SECONDS", 0)
        assert "us: it has 1 change to replicate" in (await configure(eu, consistency="strong")).strong.waits_for
    with pytest.raises(Unavailable, match="turned on or off"):
        await eu.put("k", b"too early")
    lose(world, type(None))
    await make_strong(world)
    assert await eu.get("k") == b"earlier"

    row, pact = eu.meta.view.bucket(BUCKET), eu.meta.view.get_strong_config(BUCKET)
    assert row
    assert pact
    with pytest.raises(Unavailable, match="turned on or off"):
        await eu.meta.keyed(DeleteObject(bucket=BUCKET, key="k", bucket_epoch=row.epoch), deadline=soon())
    vote = AskToVote(command=CastVote(bucket=BUCKET, key="k", era=pact.era, ballot=1))
    with pytest.raises(PermissionDenied):
        await ap.parts.links.ask(eu.region, vote, deadline=soon())

    await configure(eu, consistency="local")
    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    with pytest.raises(InvalidArgument, match="versioning"):
        await configure(eu, consistency="strong")


async def test_a_draft_is_finished_by_its_repetition_or_else_withdrawn(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us, _ = world.sites
    await make_strong(world)
    lose(world, AskToVote)
    for key in ("again", "abandoned"):
        with pytest.raises(OutcomeUnknown):
            await eu.put(key, b"1", idempotency_key=key)
    assert (len(us.rows("SELECT 1 FROM drafts")), await us.get("again")) == (2, None)
    lose(world, type(None))
    await eu.put("again", b"1", idempotency_key="again")

    monkeypatch.setattr(reconciler, "DRAFT_MS_MAX", -60_000)
    for site in (eu, us):
        site.workers.wake(reconciler.StrongReconciler.name)
    await until(lambda: not eu.rows("SELECT 1 FROM drafts") and not us.rows("SELECT 1 FROM drafts"))
    assert (await us.get("again"), await us.get("abandoned")) == (b"1", None)
