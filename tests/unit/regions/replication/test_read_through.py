"""A region serves what it lacks from another: where the bucket says so, and while it is being seeded."""

import asyncio
import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Corrupt, PermissionDenied, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.base.replication import Rule
from dwd.base.versions import Versioning
from dwd.blocks.pins.registry import Pin
from dwd.objects.completeness import is_being_filled
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import Caller, ObjectHeaders
from dwd.regions.replication import payload_codec, read_through_client, read_through_server
from dwd.regions.replication.read_through_server import LendBlock
from dwd.regions.replication.seeded import SeedWatch
from tests.support.fakes import short_blocks
from tests.support.fakes.gateway import Gateway
from tests.support.fakes.in_flight import InFlight
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, clusters, federation
from tests.support.fakes.waiting import until
from tests.support.regions.replication import configure, doors, held_back, refused


@pytest.mark.slow
async def test_what_has_not_come_is_read_and_deleted_and_sent_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    feed, debts = held_back(monkeypatch, "send_feed"), held_back(monkeypatch, "send_queued")
    large, secret = os.urandom(BLOCK_BYTES) + bytes(99_000), os.urandom(32)
    async with federation(tmp_path, "eu", "us") as world, doors(world) as (_, door):
        eu, us = world.sites
        await configure(eu, read_through=True)
        await world.converge()
        await eu.put("large", large, encryption=Encryption(mode=EncryptionMode.CLUSTER))
        await eu.put(
            "secret", large[-200_000:], encryption=Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=secret)
        )
        for key in ("small", "gone", "taken", "unread"):
            await eu.put(key, b"1")
        got = await door.call("GET", "/bkt/large", b"", {"range": f"bytes={BLOCK_BYTES - 3}-{BLOCK_BYTES + 2}"})
        assert (got.status, got.body) == (206, large[BLOCK_BYTES - 3 : BLOCK_BYTES + 3])
        assert await us.get("secret", customer_key=secret) == large[-200_000:]
        with pytest.raises(PermissionDenied):
            await us.get("secret", customer_key=bytes(32))
        assert (await door.call("GET", "/bkt/small?partNumber=1")).body == b"1"
        assert (await door.call("HEAD", "/bkt/none")).status == 404
        assert not us.rows("SELECT 1 FROM entries")
        copying = {"x-amz-copy-source": "/bkt/large", "x-amz-server-side-encryption": "AES256"}
        assert (await door.call("PUT", "/bkt/copy", b"", copying)).status == 200
        assert (await door.call("PUT", "/bkt/taken", b"2", {"if-none-match": "*"})).status == 412
        await us.delete("gone")
        assert (await us.get("gone"), await eu.get("gone")) == (None, b"1")

        debts.set()
        await until(lambda: len(us.rows("SELECT 1 FROM objects")) == 5)
        world.wires.cut("eu", "us")
        assert [await us.get(key) for key in ("large", "copy", "unread")] == [large, large, None]
        refused(await door.call("DELETE", "/bkt/unread"), 503, "cannot reach eu")
        world.wires.heal()
        feed.set()
        await world.converge()
        assert await us.get("gone") is await eu.get("gone") is None


async def test_a_loan_ends_when_it_is_damaged_or_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def damaged(*arguments: Any, **more: Any) -> Any:
        piece = await real(*arguments, **more)
        return replace(piece, data=piece.data[::-1])

    real, data = payload_codec.read_piece, os.urandom(200_000)
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
        await configure(eu, read_through=True)
        await world.converge()
        await eu.put("k", data[::-1])
        opened = await us.objects.open(USER, BUCKET, "k", deadline=soon())
        await eu.put("k", data)
        with pytest.raises(Unavailable, match="replaced"):
            await anext(opened.chunks())
        assert await us.get("k") == data
        await world.converge()
        assert not us.rows("SELECT 1 FROM entries")
        monkeypatch.setattr(payload_codec, "read_piece", damaged)
        with pytest.raises(Corrupt):
            await us.get("k")


@pytest.mark.slow
@pytest.mark.parametrize("joins", [True, False], ids=["it joins", "the bucket moves there"])
async def test_a_new_region_denies_no_object_before_it_is_seeded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, joins: bool
) -> None:
    monkeypatch.setattr(SeedWatch, "idle_seconds", 0.02)
    feed, debts = held_back(monkeypatch, "send_feed"), held_back(monkeypatch, "send_queued")
    async with clusters(tmp_path, "eu", "us") as made, doors(made) as (_, door):
        eu, us = made.sites
        await eu.objects.create_bucket(USER, BUCKET, deadline=soon())
        await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
        _, newer, hidden = await eu.put("k", b"1"), await eu.put("k", b"2"), await eu.put("marked", b"1")
        await eu.delete("marked")
        late = replace(us, region=replace(us.region, joined_unix_ms=2 * CLOCK.unix_ms() * joins))
        world = replace(made, sites=(eu, late))
        await world.federate()
        for name in () if joins else ("eu", "us"):
            await configure(eu, regions=[name])
        await until(lambda: us.meta.view.documents(BUCKET) == eu.meta.view.documents(BUCKET))
        for site in world.sites:
            await world.eventually(site.shares_all)

        assert [await us.get(key) for key in ("k", "marked", "none")] == [b"2", None, None]
        for listing in ("/bkt?list-type=2", "/bkt?versions"):
            refused(await door.call("GET", listing), 503, "still being copied")
        assert is_being_filled(us.meta.view, BUCKET)
        await us.objects.delete_version(USER, BUCKET, "k", newer.version, deadline=soon())
        await us.objects.describe(USER, BUCKET, "marked", lambda same: same, version=hidden.version, deadline=soon())
        assert [await us.get(key) for key in ("k", "marked")] == [b"1", None]
        world.wires.cut("eu", "us")
        refused(await door.call("GET", "/bkt/k"), 503, "cannot reach eu")
        world.wires.heal()
        feed.set()
        debts.set()
        await until(lambda: "seeded" in us.meta.view.documents(BUCKET))
        world.wires.cut("eu", "us")
        assert [await us.get(key) for key in ("k", "marked", "none")] == [b"1", None, None]
        assert b"<Key>k</Key>" in (await door.call("GET", "/bkt?list-type=2")).body


@pytest.mark.slow
async def test_extents_are_lent_and_copied_and_only_to_those_who_may_read(tmp_path: Path) -> None:
    async def assemble(door: Gateway, key: str, source: str, span: str) -> None:
        begun = (await door.call("POST", f"/bkt/{key}?uploads")).body.decode()
        target = f"/bkt/{key}?uploadId={begun.split('UploadId>')[1][:-2]}"
        copying = {"x-amz-copy-source": f"/bkt/{source}", "x-amz-copy-source-range": f"bytes={span}"}
        part = await door.call("PUT", f"{target}&partNumber=1", b"", copying)
        refused(part, 200, "ETag")
        listed = f"<Part><PartNumber>1</PartNumber><ETag>{part.body.decode().split('ETag>')[1]}ETag></Part>"
        await door.call("POST", target, f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode())

    data, stranger = os.urandom(BLOCK_BYTES + 400_000), Caller(user="other", access_key="", admin=False)
    allowed = {
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::bkt/*",
        "Condition": {"StringEquals": {"s3:ExistingObjectTag/open": "yes"}},
    }
    async with federation(tmp_path, "eu", "us") as world, doors(world) as (lender, door):
        eu, us = world.sites
        await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
        await configure(eu, read_through=True)
        await lender.call("DELETE", "/bkt?publicAccessBlock")
        policy = json.dumps({"Version": "2012-10-17", "Statement": [allowed]})
        refused(await lender.call("PUT", "/bkt?policy", policy.encode()), 204)
        await world.converge()
        await eu.put("open", data, headers=ObjectHeaders(tags={"open": "yes"}))
        await assemble(lender, "cut", "open", f"7-{len(data) - 10}")
        await assemble(door, "again", "cut", f"5-{len(data) - 20}")
        assert [await us.get(key) for key in ("cut", "again")] == [data[7:-9], data[12:-12]]

        await us.objects.open(stranger, BUCKET, "open", deadline=soon())
        for key in ("cut", "none"):
            with pytest.raises(PermissionDenied):
                await us.objects.open(stranger, BUCKET, key, deadline=soon())
            with pytest.raises(PermissionDenied):
                await us.objects.describe(stranger, BUCKET, key, lambda same: same, deadline=soon())


@pytest.mark.slow
async def test_download_from_another_region_outlasts_an_overwrite(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pins: list[Pin] = []

    def record_pin(*arguments: Any) -> Pin:
        pins.append(Pin(*arguments))
        return pins[-1]

    monkeypatch.setattr(read_through_server, "Pin", record_pin)
    data = os.urandom(BLOCK_BYTES + 99_000)
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
        await configure(eu, read_through=True)
        await world.converge()
        await eu.put("k", data)
        chunks = (await us.objects.open(USER, BUCKET, "k", deadline=soon())).chunks()
        first = await anext(chunks)
        await eu.put("k", data[::-1])
        (pin,) = pins
        assert pin in pin._registry.active
        monkeypatch.setattr(read_through_server, "IDLE_SECONDS", 0.0)
        assert b"".join([first, *[piece async for piece in chunks]]) == data
        await until(lambda: not pin._registry.active)


@pytest.mark.slow
async def test_download_from_another_region_outlasts_an_outage_and_its_bucket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_blocks(_from: str, _to: str, request: Any) -> Any:
        if isinstance(request, LendBlock) and failures:
            raise failures.pop()
        return request

    monkeypatch.setattr(read_through_client, "RETRY_SECONDS", 0.0)
    data, failures = os.urandom(BLOCK_BYTES + 99_000), [Unavailable("federation.unreachable", "restarting")] * 3
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
        await configure(eu, read_through=True)
        await world.converge()
        await eu.put("k", data)
        chunks = (await us.objects.open(USER, BUCKET, "k", deadline=soon())).chunks()
        first = await anext(chunks)
        world.wires.meddle = fail_blocks
        with pytest.raises(Unavailable, match="restarting"):
            await us.get("k")
        await eu.delete("k")
        await world.converge()
        await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
        await until(lambda: eu.meta.view.bucket(BUCKET) is None)
        assert b"".join([first, *[piece async for piece in chunks]]) == data
        assert not failures


@pytest.mark.slow
async def test_blocks_are_in_flight_together_and_requested_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    short_blocks.force_short_blocks(monkeypatch)
    small = os.urandom(short_blocks.SHORT_BYTES)
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.set_destinations(USER, BUCKET, (Rule(region="us", prefix="a"),), deadline=soon())
        await configure(eu, read_through=True)
        await world.converge()
        await eu.put("k", short_blocks.DATA)
        await eu.put("small", small)
        with monkeypatch.context() as patch:
            blocks = InFlight(patch, read_through_client.RemoteVersion, "_read_block_from", after=20, expected=8)
            assert await us.get("k") == short_blocks.DATA
        crowd = InFlight(monkeypatch, read_through_client.RemoteVersion, "_read_block_from", after=0, expected=24)
        assert await asyncio.gather(*(us.get("small") for _ in range(24))) == [small] * 24
        assert (blocks.peak, blocks.calls, crowd.peak) == (8, short_blocks.BLOCKS, 24)
