"""Consistency levels, a bucket's regions and the RPO guard, through S3 and the admin service."""

import math
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from dwd.api.rest.core.problems import build_problem_document
from dwd.base.errors import InvalidArgument, OutcomeUnknown, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.base.versions import Versioning
from dwd.meta.core.control.commands import Holder, Quota, SetQuota
from dwd.meta.core.shard.replication import read
from dwd.meta.core.shard.replication.rows import Slot
from dwd.objects.bodies import GivenBody
from dwd.objects.values import CompletedPart, ObjectHeaders
from dwd.regions.replication import levels, quorum
from dwd.regions.replication.lag_watch import LagWatch
from dwd.regions.replication.messages import Offer
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, World, clusters, federation
from tests.support.fakes.waiting import until
from tests.support.regions.replication import (
    QUORUM,
    STATUS,
    configure,
    doors,
    refused,
    rule,
    three,
    without,
)

__all__ = ["three"]  # a fixture


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as made:
        yield made


async def test_each_majority_sees_what_another_wrote_or_read(three: World) -> None:
    large = os.urandom(BLOCK_BYTES + 1)
    async with doors(three) as (eu, us, ap):
        without(three, "ap")
        assert (await eu.call("PUT", "/bkt/k", large, QUORUM)).status == 200
        assert (await eu.call("PUT", "/bkt/copy", b"", {**QUORUM, "x-amz-copy-source": "/bkt/k"})).status == 200
        assert (await us.call("HEAD", "/bkt/copy")).status == 200
        await eu.call("PUT", "/bkt/gone", b"1", QUORUM)
        await eu.call("PUT", "/bkt/read", b"once")
        assert (await eu.call("GET", "/bkt/read", b"", QUORUM)).body == b"once"

        without(three, "eu")
        assert (await ap.call("GET", "/bkt/k")).status == 404
        assert (await ap.call("GET", "/bkt/k", b"", QUORUM)).body == large
        assert (await ap.call("GET", "/bkt/read", b"", QUORUM)).body == b"once"
        assert (await ap.call("DELETE", "/bkt/gone", b"", QUORUM)).status == 204
        tags = b"<Tagging><TagSet><Tag><Key>a</Key><Value>blue</Value></Tag></TagSet></Tagging>"
        assert (await ap.call("PUT", "/bkt/k?tagging", tags, QUORUM)).status == 200

        without(three, "ap")
        assert (await eu.call("HEAD", "/bkt/gone", b"", QUORUM)).status == 404
        assert b"blue" in (await eu.call("GET", "/bkt/k?tagging", b"", QUORUM)).body


async def test_an_unseen_version_is_read_when_newer_ones_were_deleted(
    three: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read, "KEY_PAGE_MAX", 1)
    eu, _, ap = three.sites
    await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await configure(eu, consistency="quorum")
    await three.converge()
    without(three, "ap")
    written = [await eu.put("k", data) for data in (b"1", b"2", b"3")]
    without(three, "us")
    written.append(await eu.put("k", b"4"))
    without(three, "ap")
    for one in written[2:]:
        await eu.objects.delete_version(USER, BUCKET, "k", one.version, deadline=soon())
    without(three, "eu")
    assert await ap.get("k") == b"2"


async def test_a_write_stays_whole_when_its_quorum_fails(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def lose_offers(_from: str, _to: str, request: object) -> object:
        if isinstance(request, Offer):
            raise Unavailable("federation.unreachable", "lost")
        return request

    (eu, us), data, passing = world.sites, os.urandom(200_000), world.wires.meddle
    await configure(eu, consistency="quorum")
    await world.converge()
    upload = await eu.objects.create_upload(
        USER, BUCKET, "m", headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
    )
    part = await eu.objects.put_part(USER, BUCKET, "m", upload.upload_id, 1, GivenBody(data), deadline=soon())
    parts = (CompletedPart(number=1, etag=part.etag),)
    monkeypatch.setattr(quorum, "PATIENCE_SECONDS", 0)
    world.wires.meddle = lose_offers
    for _ in range(2):
        with pytest.raises(OutcomeUnknown) as raised:
            await eu.objects.complete_upload(USER, BUCKET, "m", upload.upload_id, parts, deadline=soon())
    assert "reached only eu" in build_problem_document(raised.value, "id", for_operator=False)["detail"]
    async with doors(world) as (door, _):
        refused(await door.call("PUT", "/bkt/k", data), 503, "reached only eu", "us: lost")
        world.wires.cut("eu", "us")
        refused(await door.call("DELETE", "/bkt/k"), 503, "nothing was changed", "2 of 2")
        refused(await door.call("GET", "/bkt/none"), 503, "nothing was changed")
        assert (await door.call("GET", "/bkt/k", b"", {"x-dwd-consistency": "local"})).body == data
    world.wires.heal()
    world.wires.meddle = passing
    await world.converge()
    assert await us.get("k") == await us.get("m") == data


async def test_levels_are_chosen_by_the_header(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    async def no_round(*_: object, **__: object) -> None:
        raise Unavailable("meta.unavailable", "no leader")

    await world.sites[0].put("k", b"1")
    async with doors(world) as (eu, _):
        refused(await eu.call("GET", "/bkt/k", b"", {"x-dwd-consistency": "strong"}), 501, "does not use `strong`")
        refused(await eu.call("PUT", "/bkt/k", b"", {"x-dwd-consistency": "best"}), 400, "eventual, local, quorum")
        refused(await eu.call("GET", "/bkt", b"", QUORUM), 501, "listings read from one region")
        monkeypatch.setattr(world.sites[0].meta._router, "answer", no_round)
        assert (await eu.call("GET", "/bkt/k")).status == 503
        assert (await eu.call("GET", "/bkt/k", b"", {"x-dwd-consistency": "eventual"})).body == b"1"


async def test_a_region_names_the_holders_when_it_is_none_of_them(world: World) -> None:
    eu, us = world.sites
    assert (await configure(eu, regions=["eu"], consistency="quorum")).quorum == 1
    await world.converge()
    await eu.put("k", b"1")
    async with doors(world) as (_, door):
        for asked in ("GET /k", "PUT /k", "DELETE /k", "GET /k?acl", "POST /k?uploads", "GET ", "GET ?versions"):
            method, target = asked.split(" ")
            refused(await door.call(method, f"/bkt{target}"), 409, "it is stored in eu")
    request = quorum.AskToCarry(
        bucket=BUCKET, identity=us.meta.view.shared_bucket_id(BUCKET), slot=Slot(key="k", name=1)
    )
    with pytest.raises(Unavailable, match="do not yet agree"):
        await us.parts.links.ask(eu.region, request, deadline=soon())
    wrong: dict[str, Any] = {"regions": ["mars"], "consistency": "firm", "rpo_guard": "slow", "rpo_seconds": 1}
    for name, value in wrong.items():
        with pytest.raises(InvalidArgument):
            await configure(us, **{name: value})
    assert (await configure(us, everywhere=True)).consistency == "quorum"
    await world.converge()
    assert await us.get("k") == b"1"


@pytest.mark.slow
async def test_writes_are_refused_when_lag_is_too_long_or_unknown(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(levels, "PAUSE_SECONDS_MAX", 0.01)
    monkeypatch.setattr(levels, "stamp_ms", lambda _: 0)  # whatever waits is very old
    site = world.sites[0]
    world.wires.cut("eu", "us")
    await site.put("k", b"1")
    await configure(site, rpo_seconds=3600, rpo_guard="refuse")
    await until(lambda: site.parts.lag.of_bucket(BUCKET))
    async with doors(world) as (eu, _):
        refused(await eu.call("PUT", "/bkt/k"), 503, "SlowDown", "RPO of 3600 s", "region us is")
        assert (await eu.call("GET", "/bkt/k")).body == b"1"
        world.wires.heal()
        await until(lambda: not site.parts.lag.of_bucket(BUCKET))
        assert (await eu.call("PUT", "/bkt/k")).status == 200
        monkeypatch.setattr(LagWatch, "age_seconds", math.inf)
        refused(await eu.call("PUT", "/bkt/k"), 503, "SlowDown", "not known")
        await configure(site, rpo_guard="slow")
        assert (await eu.call("PUT", "/bkt/k")).status == 200


def test_the_pause_grows_from_half_the_rpo() -> None:
    assert [levels.compute_write_delay(lag, 60) for lag in (0, 30, 45, 60, math.inf)] == [0, 0, 0.5, 1, 1]


async def test_status_follows_a_version_when_the_bucket_has_rules(world: World) -> None:
    async with doors(world) as (eu, us):
        refused(await eu.call("PUT", "/bkt?replication", rule("mars::bkt")), 400, "choose from eu, us")
        assert (await eu.call("PUT", "/bkt?replication", rule("::bkt", "<Filter><Prefix/></Filter>"))).status == 200
        told = (await eu.call("GET", "/bkt?replication")).body
        assert b"arn:aws:s3:us::bkt" in told
        assert (await eu.call("PUT", "/bkt?replication", told)).status == 200
        world.wires.cut("eu", "us")
        await eu.call("PUT", "/bkt/k", b"1")
        assert (await eu.call("HEAD", "/bkt/k")).headers[STATUS] == "PENDING"
        world.wires.heal()
        await world.converge()
        assert [(await door.call("GET", "/bkt/k")).headers[STATUS] for door in (eu, us)] == ["COMPLETED", "REPLICA"]
        quota = SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50))
        await world.sites[1].meta.control(quota, deadline=soon())
        await eu.call("PUT", "/bkt/large", bytes(100))
        await until(lambda: world.sites[0].rows("SELECT 1 FROM debts WHERE parked"))
        assert (await eu.call("HEAD", "/bkt/large")).headers[STATUS] == "FAILED"
        assert (await eu.call("DELETE", "/bkt?replication")).status == 204
        assert (await eu.call("GET", "/bkt?replication")).status == 404
        assert STATUS not in (await eu.call("HEAD", "/bkt/k")).headers
        assert world.sites[0].meta.view.replication(BUCKET).regions == ("eu",)


async def test_rules_that_would_not_be_kept_are_refused(tmp_path: Path) -> None:
    async with clusters(tmp_path, "eu") as world, doors(world) as (eu,):
        await eu.call("PUT", "/bkt")
        for document, words in (
            (rule("us::bkt"), "requires a federation"),
            (rule("us::bkt", "<Filter><Not><Prefix>a</Prefix></Not></Filter>"), "Not in a Filter"),
            (rule("us::bkt", "<Filter><And><Not><Prefix>a</Prefix></Not></And></Filter>"), "Not in a Filter"),
            (rule("us::other"), "A different destination bucket"),
            (rule("us::bkt", "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>"), "Marker"),
        ):
            refused(await eu.call("PUT", "/bkt?replication", document), 501, words)
        refused(await eu.call("DELETE", "/bkt?replication"), 501, "requires a federation")
