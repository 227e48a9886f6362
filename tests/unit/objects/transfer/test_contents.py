"""A mirror tells its copies from new contents of the same size and metadata, also if the ETag is no MD5."""

from __future__ import annotations

import asyncio
import zlib
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import PermissionDenied
from dwd.base.units import DAY_SECONDS, MIB
from dwd.objects.s3protocol.checksums import encode_digest
from dwd.objects.transfer import own_bucket
from dwd.objects.transfer.core.marks import read_fingerprint
from dwd.objects.transfer.core.part_sizes import PART_BYTES_MIN
from dwd.objects.values import Checksum, ChecksumKind
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.two_sides import Unspoken, held, put_in_parts

PART = PART_BYTES_MIN
SHAPES = {
    "whole": (),
    "equal parts": (PART, PART, 7),
    "unequal parts": (PART + 1, PART, 7),
    "unequal inner parts": (PART + 1, PART, PART + 2, 7),
}
SERVERS = ("plain", "kms", "kms without checksums")


async def rest() -> None:
    """Lets the copies in the background run."""
    for _ in range(200):
        await asyncio.sleep(0)


async def store(site, bucket, shape: str, byte: bytes, **more) -> bytes:
    parts = [byte * size for size in SHAPES[shape]]
    site.advance()
    await (put_in_parts(bucket, "k", parts, **more) if parts else site.write(bucket, {"k": byte * 4}, **more))
    site.advance()
    return b"".join(parts) or byte * 4


async def start(server: str, shape: str, outward: str = "yes") -> MirrorSite:
    site = MirrorSite(delete="yes", every="604800", outward=outward)
    await site.sides.open()
    site.sides.far.opaque, site.sides.far.returns_checksums = server != "plain", server == "kms"
    await site.kind.queued(site.job.id, site.arguments)
    await site.write(site.source, {"other": b"x"})
    await store(site, site.source, shape, b"o")
    await site.follow()
    assert site.status().health == "in sync"
    return site


async def change_source(site, change: str) -> None:
    await (site.delete(site.source, "k") if change == "delete" else site.write(site.source, {"k": b"longer"}))
    site.advance(8 * DAY_SECONDS)
    site.restart()
    await site.follow(rest)


@pytest.mark.parametrize("change", ["write", "delete"])
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize(("server", "outward"), [*((name, "yes") for name in SERVERS), (SERVERS[2], "no")])
async def test_new_contents_are_held_back(server, outward, shape, change) -> None:
    site = await start(server, shape, outward)
    theirs = await store(site, site.target, shape, b"t", headers=(await site.target.find("k")).headers)
    assert await site.differences() == {"k": "overwritten_there" if outward == "yes" else "changed_both"}
    await change_source(site, change)
    assert (site.status().health, (await held(site.target)).get("k") == theirs) == ("foreign writes", True)


@pytest.mark.parametrize("change", ["write", "delete"])
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("server", SERVERS)
async def test_own_copy_follows_its_source_and_is_read_only_without_checksums(server, shape, change) -> None:
    site = await start(server, shape)
    assert await site.differences() == {}
    await change_source(site, change)
    assert bool(site.target.reads) == (server == "kms without checksums")
    assert (site.status().health, await site.differences()) == ("in sync", {})


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("server", ["plain", "kms without checksums"])
async def test_own_copy_in_this_cluster_follows_its_source(server, shape) -> None:
    site = await start(server, shape, outward="no")
    await change_source(site, "write")
    assert (site.status().health, await site.differences()) == ("in sync", {})


@pytest.mark.parametrize("keep", ["source", "target"])
@pytest.mark.parametrize("server", SERVERS[1:])
async def test_either_side_of_a_rewrite_can_be_kept(server, keep) -> None:
    site = await start(server, "whole")
    await store(site, site.target, "whole", b"t", headers=(await site.target.find("k")).headers)
    if keep == "target":
        await site.bring_back()
        site.restart()
    else:
        await site.kind.cancelled(site.job)
        site.start_job(2)
    await site.follow(rest)
    expected = {"other": b"x", "k": b"tttt" if keep == "target" else b"oooo"}
    assert (await held(site.source), await held(site.target), site.status().health) == (expected, expected, "in sync")


@pytest.mark.parametrize("shape", ["whole", "equal parts"])
async def test_copy_that_cannot_be_verified_is_kept_and_counts_as_failed(shape) -> None:
    site = await start("kms without checksums", shape)
    site.target.failures["k"] = [PermissionDenied("remote.denied", "no")]
    await change_source(site, "delete")
    assert (site.status().health, await site.target.find("k") is None) == ("incomplete", False)


async def test_copy_in_doubt_is_read_once_while_its_key_is_retried() -> None:
    site = await start("kms without checksums", "whole")
    await site.delete(site.source, "k", "other")  # the last copies are held back
    await site.follow(rest, rest, rest, seconds=700)
    assert (site.status().health, sorted(site.target.reads)) == ("incomplete", ["k", "other"])


@pytest.mark.parametrize("change", ["write", "delete"])
async def test_edit_is_held_back_when_it_is_made_during_a_download(monkeypatch, change) -> None:
    site = await start("kms without checksums", "whole")
    open_copy = site.target.open

    async def edit_and_open(key, **more):
        if key == "k":
            await site.target.set_tags(key, {"by": "them"})
        return await open_copy(key, **more)

    async def change_now() -> None:
        monkeypatch.setattr(site.target, "open", edit_and_open)
        await (site.delete(site.source, "k") if change == "delete" else site.write(site.source, {"k": b"longer"}))

    await site.follow(change_now, rest)
    assert (site.status().health, (await held(site.target)).get("k")) == ("foreign writes", b"oooo")


@pytest.mark.parametrize("change", ["write", "delete"])
async def test_other_changes_do_not_wait_for_a_long_download(monkeypatch, change) -> None:
    site = await start("kms without checksums", "equal parts")
    open_copy, may_end = site.target.open, asyncio.Event()

    async def open_slowly(key, **more):
        if key == "k":
            await may_end.wait()
        return await open_copy(key, **more)

    async def change_now() -> None:
        monkeypatch.setattr(site.target, "open", open_slowly)
        await (site.delete(site.source, "k") if change == "delete" else site.write(site.source, {"k": b"longer"}))

    async def end_download() -> None:
        assert await site.target.find("new") is not None
        assert site.status().following.in_step_ms <= changed_ms
        may_end.set()

    changed_ms = site.clock.unix_ms() + 1_000
    async with asyncio.timeout(20):
        await site.follow(change_now, lambda: site.write(site.source, {"new": b"n"}), end_download, rest, rest)
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_own_copy_follows_a_kms_source_that_has_a_checksum(monkeypatch) -> None:
    site = await start("kms", "whole", outward="no")
    crc32 = Checksum(kind=ChecksumKind.CRC32, value=encode_digest(zlib.crc32(b"pppp").to_bytes(4)))
    with monkeypatch.context() as patch:
        patch.setattr(Unspoken, "verifies", True)
        patch.setattr(Unspoken, "checksum", lambda _: crc32)
        await store(site, site.source, "whole", b"p")
        site.restart()
        await site.follow(rest)
    assert (await held(site.target))["k"] == b"pppp"
    await change_source(site, "write")
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_upload_is_not_completed_when_its_target_got_unreadable_tags(monkeypatch) -> None:
    site = await start("plain", "whole")
    find, begin = site.target.find, AsyncMock(wraps=site.target.begin_upload)

    async def find_tagged(key):
        return replace(await find(key), has_unread_tags=key == "k" and begin.called)

    monkeypatch.setattr(site.target, "begin_upload", begin)
    monkeypatch.setattr(site.target, "find", find_tagged)
    await site.follow(lambda: store(site, site.source, "equal parts", b"p"), rest, rest)
    assert (begin.called, (await find("k")).size) == (True, 4)


async def test_copy_of_an_object_with_an_odd_etag_follows_its_source(monkeypatch) -> None:
    convert = own_bucket.to_remote_object

    def shorten_etag(info):
        return replace(convert(info), etag=info.etag[:9]) if info.bucket == "dst" else convert(info)

    monkeypatch.setattr(own_bucket, "to_remote_object", shorten_etag)
    monkeypatch.setattr(own_bucket, "_require_etag", lambda *_: None)
    site = await start("plain", "whole")
    await change_source(site, "write")
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_unequal_parts_are_uploaded_once(monkeypatch) -> None:
    site = await start("plain", "whole")
    monkeypatch.setattr(site.target, "abort_upload", abort := AsyncMock(wraps=site.target.abort_upload))
    await site.follow(lambda: store(site, site.source, "unequal parts", b"o"), rest, rest)
    assert (await site.differences(), abort.await_count) == ({}, 0)


@pytest.mark.parametrize("ending", ["", "-", "-x.1", "-1.00000000"])
async def test_damaged_fingerprint_is_ignored(ending) -> None:
    copy = await (await start("plain", "whole")).target.find("k")
    mark = copy.headers.user["dwd-mirror"].rpartition("-")[0] + ending
    assert read_fingerprint(replace(copy, size=MIB, headers=replace(copy.headers, user={"dwd-mirror": mark}))) is None
