"""Objects between regions, through the object API of each and the workers that a daemon runs."""

import os
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument, PermissionDenied, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import DAY_MS, MIB
from dwd.base.versions import Lock, LockMode, Versioning
from dwd.meta import deletion
from dwd.meta.core.control.commands import NO_QUOTA, Holder, Quota, SetQuota
from dwd.meta.core.shard.replication import bucket_setup
from dwd.objects.bodies import GivenBody
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CompletedPart, ObjectHeaders, VersionRequest
from dwd.regions.replication import send_queues, shard_config
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.messages import Offer, OfferPiece
from tests.support.fakes import short_blocks
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, clusters, federation
from tests.support.fakes.waiting import until
from tests.support.regions.copies import lock

SIZES = (0, 100, 100_000, BLOCK_BYTES + 1)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with federation(tmp_path, "eu", "us") as made:
        yield made


async def keep_versions(world: World) -> None:
    await world.sites[0].objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
    await world.converge()


async def versions_in(site: Site) -> list[tuple[str, str, bool, bool]]:
    page = await site.objects.list_versions(USER, VersionRequest(bucket=BUCKET), deadline=soon())
    return [(one.object.key, one.object.version, one.marker, one.latest) for one in page.versions]


@pytest.mark.parametrize("mode", [EncryptionMode.NONE, EncryptionMode.CLUSTER, EncryptionMode.CUSTOMER_KEY])
async def test_objects_of_every_size_are_the_same_in_the_other_region(world: World, mode: EncryptionMode) -> None:
    eu, us = world.sites
    key = os.urandom(32) if mode is EncryptionMode.CUSTOMER_KEY else b""
    headers = ObjectHeaders(content_type="a/b", user={"by": "eu"}, tags={"t": "1"})
    bodies = {str(size): os.urandom(size // 2).hex().encode().ljust(size) for size in SIZES}
    for name, body in bodies.items():
        await eu.put(name, body, headers=headers, encryption=Encryption(mode=mode, customer_key=key))
    await world.converge()
    for name, body in bodies.items():
        assert await us.get(name, customer_key=key) == body
        heads = [await site.objects.head(USER, BUCKET, name, customer_key=key, deadline=soon()) for site in (eu, us)]
        assert heads[0] == heads[1]
    assert not [request for sender, _, request in world.wires.carried if sender == "us" and isinstance(request, Offer)]


async def test_parts_stay_parts_when_an_encrypted_upload_travels(world: World) -> None:
    eu, us = world.sites
    sealed, bodies = Encryption(mode=EncryptionMode.CLUSTER), (os.urandom(5 * MIB), os.urandom(5 * MIB + 1), b"")
    upload = await eu.objects.create_upload(
        USER, BUCKET, "k", headers=ObjectHeaders(), checksum_kind=None, encryption=sealed, deadline=soon()
    )
    parts = []
    for number, body in enumerate(bodies, start=1):
        part = await eu.objects.put_part(USER, BUCKET, "k", upload.upload_id, number, GivenBody(body), deadline=soon())
        parts.append(CompletedPart(number=number, etag=part.etag))
    await eu.objects.complete_upload(USER, BUCKET, "k", upload.upload_id, tuple(parts), deadline=soon())
    await world.converge()
    assert await us.get("k") == b"".join(bodies)
    assert await us.get("k", part_number=2) == bodies[1]


async def test_no_block_is_sent_twice_when_the_link_breaks_after_each(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.regions.replication.send_window.REQUESTS_MAX", 1)
    eu, us = world.sites
    tries: list[int] = []

    def every_second(_from: str, _to: str, request: object) -> object:
        if isinstance(request, OfferPiece):
            tries.append(request.within)
            if len(tries) % 2 == 0:
                raise Unavailable("test.cut", "the link broke")
        return request

    world.wires.meddle, body = every_second, os.urandom(3 * BLOCK_BYTES)
    await eu.put("k", body)
    await world.converge()
    assert await us.get("k") == body
    assert (len(tries), us.node.shelf.writes) == (5, 3)


async def test_damaged_bytes_are_parked_and_never_stored(world: World) -> None:
    eu, us = world.sites

    def flip(_from: str, _to: str, request: object) -> object:
        if isinstance(request, Offer) and request.versions and (piece := request.versions[0].block):
            return replace(
                request, versions=(replace(request.versions[0], block=replace(piece, data=piece.data[::-1])),)
            )
        return request

    world.wires.meddle = flip
    await eu.put("k", os.urandom(100_000))
    await until(lambda: eu.rows("SELECT 1 FROM debts WHERE parked AND reason LIKE '%geo.piece_damaged%'"))
    assert (await us.get("k"), us.node.shelf.writes) == (None, 0)


@pytest.mark.parametrize("size", SIZES[1:])
async def test_loser_is_kept_in_both_regions_when_writes_were_concurrent(world: World, size: int) -> None:
    eu, us = world.sites
    world.wires.cut("eu", "us")
    lost = await eu.put("k", os.urandom(size))
    await us.put("k", b"later")
    await us.put("k", b"latest")
    world.wires.heal()
    await world.converge()
    for site in world.sites:
        assert await site.get("k") == b"latest"
        ((name, etag),) = site.rows("SELECT stamp, etag FROM displaced")
        assert (etag, site.rows("SELECT objects, bytes FROM buckets")) == (lost.etag, [(1, 6)])
        with pytest.raises(InvalidArgument):
            await site.get("k", version=f"{name:016x}")
    assert eu.rows("SELECT * FROM leaves") == us.rows("SELECT * FROM leaves")


@pytest.mark.usefixtures("no_trash")
async def test_nothing_is_kept_when_each_write_had_seen_the_one_before(world: World) -> None:
    eu, us = world.sites
    for site in (eu, us):
        await site.put("k", os.urandom(100_000))
        await world.converge()
    await eu.delete("k")
    await world.converge()
    for site in world.sites:
        assert await site.get("k") is None
        assert not site.rows("SELECT 1 FROM displaced UNION SELECT 1 FROM blocks UNION SELECT 1 FROM leaves")


async def test_versions_of_both_sides_are_united_under_the_same_names(world: World) -> None:
    eu, us = world.sites
    await eu.put("k", b"null")
    await keep_versions(world)
    world.wires.cut("eu", "us")
    first = await eu.put("k", b"first")
    await us.delete("k")
    last = await eu.put("k", b"last")
    world.wires.heal()
    await world.converge()
    assert await versions_in(eu) == await versions_in(us)
    assert [await us.get("k", version=name) for name in ("", first.version, "null")] == [b"last", b"first", b"null"]
    await us.objects.delete_version(USER, BUCKET, "k", last.version, deadline=soon())
    await world.converge()
    assert (await eu.get("k"), len(await versions_in(eu))) == (None, 3)


async def test_concurrent_edits_of_tags_all_hold(world: World) -> None:
    eu, us = world.sites
    await eu.put("k", b"x", headers=ObjectHeaders(tags={"gone": "1", "stays": "1"}))
    await world.converge()
    world.wires.cut("eu", "us")
    await eu.objects.describe(USER, BUCKET, "k", lambda h: replace(h, tags={"stays": "1", "eu": "1"}), deadline=soon())
    await us.objects.describe(USER, BUCKET, "k", lambda h: replace(h, tags={**h.tags, "us": "1"}), deadline=soon())
    world.wires.heal()
    await world.converge()
    for site in world.sites:
        assert set((await site.objects.head(USER, BUCKET, "k", deadline=soon())).headers.tags) == {"stays", "eu", "us"}


async def test_longer_retention_holds_when_the_shorter_one_was_set_later(world: World) -> None:
    eu, us = world.sites
    await keep_versions(world)
    version = (await eu.put("k", b"x")).version
    await world.converge()
    world.wires.cut("eu", "us")
    longer = Lock(mode=LockMode.GOVERNANCE, until_unix_ms=CLOCK.unix_ms() + 2 * DAY_MS)
    await lock(eu, version, retention=longer)
    await lock(us, version, retention=replace(longer, until_unix_ms=longer.until_unix_ms - DAY_MS))
    world.wires.heal()
    await world.converge()
    for site in world.sites:
        assert (await site.objects.head(USER, BUCKET, "k", deadline=soon())).lock == longer
    await us.objects.delete_version(USER, BUCKET, "k", version, bypass=True, deadline=soon())
    await world.converge()
    assert await versions_in(eu) == []


async def test_concurrent_governance_and_compliance_each_hold_for_their_own_time(world: World) -> None:
    eu, us = world.sites
    await keep_versions(world)
    running, over = [(await eu.put("k", b"x")).version for _ in range(2)]
    await world.converge()
    world.wires.cut("eu", "us")
    now = CLOCK.unix_ms()
    long = Lock(mode=LockMode.GOVERNANCE, until_unix_ms=now + 9 * DAY_MS)
    for version, end in ((running, now + DAY_MS), (over, now - DAY_MS)):
        await lock(eu, version, retention=long)
        await lock(us, version, retention=Lock(mode=LockMode.COMPLIANCE, until_unix_ms=end))
    world.wires.heal()
    await world.converge()
    assert (await us.objects.head(USER, BUCKET, "k", deadline=soon())).lock == long
    await us.objects.delete_version(USER, BUCKET, "k", over, bypass=True, deadline=soon())
    await lock(eu, running, retention=replace(long, until_unix_ms=now + 2 * DAY_MS), bypass=True)
    await world.converge()
    for site in world.sites:
        with pytest.raises(PermissionDenied, match="in compliance mode"):
            await lock(site, running, retention=Lock(), bypass=True)
        with pytest.raises(PermissionDenied, match="in compliance mode"):
            await site.objects.delete_version(USER, BUCKET, "k", running, bypass=True, deadline=soon())
        assert len(await versions_in(site)) == 1


async def test_deletion_is_parked_while_a_hold_that_it_had_not_seen_lasts(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(send_queues, "PARKED_MS", 100)
    eu, us = world.sites
    await keep_versions(world)
    version = (await eu.put("k", b"evidence")).version
    await world.converge()
    world.wires.cut("eu", "us")
    await lock(eu, version, hold=True)
    await us.objects.delete_version(USER, BUCKET, "k", version, deadline=soon())
    world.wires.heal()
    await until(lambda: us.rows("SELECT 1 FROM debts WHERE parked AND reason LIKE '%objects.locked%'"))
    assert await eu.get("k") == b"evidence"
    await lock(eu, version, hold=False)
    await world.converge()
    assert await eu.get("k") is None


async def test_others_pass_an_object_that_a_quota_refuses(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(send_queues, "PARKED_MS", 100)
    eu, us = world.sites
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=50)), deadline=soon())
    await eu.put("large", bytes(100))
    await eu.put("small", b"x")
    await world.eventually(lambda: us.get("small"))
    await until(lambda: eu.rows("SELECT 1 FROM debts WHERE parked"))
    assert [one.parked for one in await read_backlogs(eu.meta, deadline=soon())] == [1]
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=NO_QUOTA), deadline=soon())
    await world.converge()
    assert await us.get("large") == bytes(100)


async def test_lag_counts_from_the_first_write_when_a_key_is_written_again(world: World) -> None:
    eu, _ = world.sites
    world.wires.cut("eu", "us")
    await eu.put("k", b"1")
    (first,) = await read_backlogs(eu.meta, deadline=soon())
    await eu.put("k", b"123")
    (second,) = await read_backlogs(eu.meta, deadline=soon())
    assert second == replace(first, operations=1, bytes=3, newest=second.newest)
    assert second.newest > first.newest


async def test_what_a_cluster_held_before_it_joined_travels(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bucket_setup, "STEP_ROWS", 3)
    async with clusters(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.create_bucket(USER, BUCKET, deadline=soon())
        for key in "abcde":
            await eu.put(key, b"null")
        await eu.objects.set_versioning(USER, BUCKET, Versioning.ENABLED, deadline=soon())
        for key in "bbbbbbbdf":
            await eu.put(key, key.encode())
        await eu.delete("c")
        await world.federate()
        await world.converge()
        assert len(await versions_in(us)) == 15
        assert await versions_in(eu) == await versions_in(us)


async def test_changes_go_round_a_cut_link_and_tombstones_wait_for_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(send_queues, "RELAY_MS", 0)
    monkeypatch.setattr(shard_config, "TOMBSTONE_MS_MIN", -DAY_MS)
    async with federation(tmp_path, "eu", "us", "ap") as world:
        eu, us, ap = world.sites
        world.wires.cut("eu", "ap")
        await eu.put("k", b"x")
        await world.eventually(lambda: ap.get("k"))
        await eu.delete("k")
        await until(lambda: not us.rows("SELECT 1 FROM entries"))
        assert (await ap.get("k"), eu.rows("SELECT deleted FROM entries")) == (None, [(1,)])
        world.wires.heal()
        await until(lambda: not any(site.rows("SELECT 1 FROM entries") for site in world.sites))


async def test_bucket_stays_until_its_deletions_are_sent(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deletion, "SENDING_PAUSES", ())
    eu, us = world.sites
    await eu.put("k", b"x")
    await world.converge()
    world.wires.cut("eu", "us")
    await eu.delete("k")
    with pytest.raises(Unavailable, match=r"geo\.deletions_unsent"):
        await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    world.wires.heal()
    await world.converge()
    await eu.objects.delete_bucket(USER, BUCKET, deadline=soon())
    await world.converge()
    assert (us.meta.view.bucket(BUCKET), us.rows("SELECT 1 FROM entries")) == (None, [])


@pytest.mark.slow
@pytest.mark.parametrize("compression", [0, 3])
async def test_short_blocks_read_alike_in_both_regions(
    world: World, monkeypatch: pytest.MonkeyPatch, compression: int
) -> None:
    short_blocks.force_short_blocks(monkeypatch)
    eu, us = world.sites
    await eu.objects.set_bucket_at_rest(USER, BUCKET, compression=compression, deadline=soon())
    secrets = {EncryptionMode.NONE: b"", EncryptionMode.CLUSTER: b"", EncryptionMode.CUSTOMER_KEY: os.urandom(32)}
    for mode, secret in secrets.items():
        await eu.put(mode.name, short_blocks.DATA, encryption=Encryption(mode=mode, customer_key=secret))
    await world.converge()
    for site in (eu, us):
        assert site.node.shelf.writes == len(secrets) * short_blocks.BLOCKS
        assert (max(map(len, site.node.shelf.held.values())) < short_blocks.SHORT_BYTES) == bool(compression)
        for mode, secret in secrets.items():
            for wanted, data in short_blocks.RANGES:
                assert await site.get(mode.name, customer_key=secret, wanted=wanted) == data
