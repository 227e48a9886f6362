"""Strong buckets where they meet failover, removal, quotas, other levels, and regions that talk nonsense."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from dwd.api.admin.rpc import bucket_regions
from dwd.base.errors import InvalidArgument, OutcomeUnknown, PermissionDenied, SafetyRefused, Unavailable
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.regions import Region, RegionState
from dwd.base.strong_buckets import PactState
from dwd.base.units import DAY_MS
from dwd.meta.core.control.commands import Holder, Quota, SetQuota
from dwd.meta.core.shard.strong.rows import Decree, KeyVote
from dwd.objects.bodies import GivenBody
from dwd.objects.values import CompletedPart, ObjectHeaders
from dwd.regions.failover.removal import RegionRemoveKind
from dwd.regions.membership.core.config_changes import with_region
from dwd.regions.replication.messages import TAKEN, Offer, OfferAnswer
from dwd.regions.strong.messages import AskToEnact, AskToVote, AskVote, VoterReply
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, World, federation
from tests.support.fakes.waiting import until
from tests.support.regions.failover import Run
from tests.support.regions.replication import configure, doors, refused, three, without
from tests.support.regions.strong import declare, lose, make_strong

pytestmark = pytest.mark.slow

__all__ = ["three"]


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us", "ap", witness="ap") as made:
        yield made


async def test_a_region_that_was_failed_over_finishes_no_write_alone(world: World) -> None:
    us = world.sites[1]
    await make_strong(world)
    begun = await us.objects.create_upload(
        USER, BUCKET, "k", headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
    )
    upload = begun.upload_id
    part = await us.objects.put_part(USER, BUCKET, "k", upload, 1, GivenBody(b"1"), deadline=soon())
    parts = (CompletedPart(number=1, etag=part.etag),)
    world.wires.cut("eu", "us")
    for state in (RegionState.ACTIVE, RegionState.FENCED):
        await declare(us, "us", state)
        with pytest.raises(OutcomeUnknown, match="no second region"):
            await us.objects.complete_upload(USER, BUCKET, "k", upload, parts, deadline=soon())


async def test_a_pact_begins_on_equal_trees_whatever_the_books_say(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, us, _ = world.sites

    async def forget(_sender: Region, offer: Offer) -> OfferAnswer:
        return OfferAnswer(acknowledgements=(TAKEN,) * len(offer.versions))

    with monkeypatch.context() as forgetful:
        forgetful.setitem(world.wires.ends["us"]._handlers, Offer, forget)
        await eu.put("k", b"1")
        await world.converge()
    await make_strong(world)
    assert await us.get("k") == b"1"


async def test_reads_keep_their_level_while_a_pact_opens(three: World, monkeypatch: pytest.MonkeyPatch) -> None:
    eu, us, _ = three.sites
    await configure(eu, consistency="quorum")
    without(three, "eu")
    async with doors(three) as (here, there, _):
        assert (await there.call("PUT", "/bkt/k", b"1", {"x-dwd-consistency": "quorum"})).status == 200
        three.wires.heal()
        with monkeypatch.context() as hurried:
            hurried.setattr(bucket_regions, "SWITCH_SECONDS", 0)
            assert (await configure(eu, consistency="strong")).strong.state == "opening"
        assert await eu.get("k") == await us.get("k") == b"1"
        for path in ("/bkt/k", "/bkt"):
            refused(await here.call("GET", path, b"", {"x-dwd-consistency": "strong"}), 503, "turned on or off")


async def test_nonsense_of_a_voter_chooses_nothing_and_spoils_no_other_key(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    eu, handlers = world.sites[0], world.wires.ends["ap"]._handlers
    await eu.put("d", b"1")
    await make_strong(world)
    await eu.put("k", b"1")
    honest, future = handlers[AskToVote], stamp_from_unix_ms(CLOCK.unix_ms() + DAY_MS)
    silent = [VoterReply(granted=False)]

    async def refuse_once(sender: Region, request: AskToVote) -> object:
        return (
            silent.pop()
            if silent and request.command.decree and request.command.key == "d"
            else await honest(sender, request)
        )

    async def foretell(*_: object) -> KeyVote:
        return KeyVote(promised=1, accepted=1, chosen=1, decree=Decree(dot=future, draft=future))

    without(world, "us")
    lose(world, AskToEnact)
    monkeypatch.setitem(handlers, AskToVote, refuse_once)
    await eu.delete("d")
    assert world.sites[2].rows("SELECT 1 FROM votes WHERE accepted AND key = CAST('d' AS BLOB)")
    with monkeypatch.context() as lying:
        lying.setitem(handlers, AskVote, foretell)
        with pytest.raises(Unavailable, match="ahead of the clock"):
            await eu.get("other")
    await eu.delete("k")


async def test_drafts_take_room_of_a_quota(world: World) -> None:
    eu = world.sites[0]
    await make_strong(world)
    await eu.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50)), deadline=soon())
    await world.converge()
    lose(world, AskToVote)
    with pytest.raises(OutcomeUnknown):
        await eu.put("a", bytes(30), idempotency_key="a")
    lose(world, type(None))
    with pytest.raises(PermissionDenied, match="quota"):
        await eu.put("b", bytes(30))
    await eu.put("a", bytes(30))
    await eu.put("b", bytes(20))


async def test_a_removal_that_breaks_a_pact_must_be_forced(world: World) -> None:
    eu = world.sites[0]
    await make_strong(world)
    await declare(eu, "us", RegionState.DRAINING)
    plan = RegionRemoveKind(eu.parts.failover).plan
    with pytest.raises(SafetyRefused, match=r"strong buckets .*: bkt"):
        await plan({"region": "us"}, force=False)
    assert "strong" not in str((await plan({"region": "ap"}, force=True)).warnings)


async def test_a_region_without_a_vote_is_no_target_of_redirects(three: World) -> None:
    eu = three.sites[0]

    def named(name: str, was: Any) -> Any:
        return with_region(was, replace(was.region_by_name(name), s3_url=f"http://{name}"))

    await configure(eu, regions=["eu", "ap"], consistency="strong")
    for name in ("us", "ap"):
        await eu.parts.paxos.change(partial(named, name), deadline=soon())
    await configure(eu, everywhere=True, redirect=True)
    assert eu.objects.serving_url(BUCKET) == "http://ap"


async def test_a_failover_prefers_a_voter_and_names_what_another_target_cannot_serve(three: World) -> None:
    eu = three.sites[0]

    async def warnings(kind: str, **more: str) -> list[str]:
        return list((await Run(eu, kind, region="eu", **more).plan()).job.plan.warnings)

    unserved = [f"us cannot serve these buckets of eu: {BUCKET}"]
    await configure(eu, regions=["eu", "ap"])
    assert await warnings("fence") == unserved
    await configure(eu, consistency="strong")
    await configure(eu, everywhere=True)
    for kind in ("failover", "fence"):
        assert (await warnings(kind), await warnings(kind, to="us")) == ([], unserved)


async def test_turning_strong_on_returns_only_when_no_node_can_be_unaware_of_it(three: World) -> None:
    eu = three.sites[0]
    async with asyncio.TaskGroup() as group:
        turning = group.create_task(configure(eu, consistency="strong", freshness_seconds=3600))
        await until(lambda: (pact := eu.meta.view.get_strong_config(BUCKET)) and pact.state is PactState.ACTIVE)
        await eu.put("k", b"1")
        assert (await configure(eu, consistency="strong", freshness_seconds=3600)).strong.state == "active"
        assert turning.cancel()


async def test_edits_and_restores_find_what_another_region_wrote(three: World) -> None:
    eu, us, _ = three.sites
    await make_strong(three)
    without(three, "us")
    for key in ("a", "b"):
        await eu.put(key, b"1")
    lose(three, AskToEnact)
    three.wires.heal()
    assert not await us.objects.restore(USER, BUCKET, "a", days=1, deadline=soon())
    with pytest.raises(InvalidArgument, match="tags"):
        await us.objects.describe(USER, BUCKET, "b", lambda same: same, deadline=soon())


async def test_key_whose_bytes_are_away_fails_only_the_page_that_names_it(world: World) -> None:
    await make_strong(world)
    async with doors(world) as (eu, us, _):
        for key in ("a", "d/k", "z"):
            assert (await us.call("PUT", f"/bkt/{key}", b"old")).status == 200
        without(world, "us")
        await declare(world.sites[0], "us", RegionState.FENCED)
        assert (await eu.call("PUT", "/bkt/d/k", b"new")).status == 200
        without(world, "eu")
        for path, marker in (("/bkt?", "marker"), ("/bkt?versions=&", "key-marker")):
            for query in ("max-keys=1", "delimiter=%2F", f"delimiter=%2F&{marker}=d%2F"):
                assert (await us.call("GET", path + query)).status == 200
            for query in ("max-keys=2", "prefix=d"):
                refused(await us.call("GET", path + query), 503, "has not reached this region")
