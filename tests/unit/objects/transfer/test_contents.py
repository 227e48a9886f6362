"""A mirror tells its copies from new contents of the same size and metadata, also if the ETag is no MD5."""

import asyncio
import zlib
from dataclasses import replace
from unittest.mock import DEFAULT, AsyncMock

import pytest

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.units import DAY_SECONDS, MIB
from dwd.base.versions import Versioning
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, EncryptionMode
from dwd.objects.s3client.core.refusals import parse_error_response
from dwd.objects.s3protocol.checksums import encode_digest
from dwd.objects.transfer import own_bucket
from dwd.objects.transfer.core.marks import read_fingerprint
from dwd.objects.transfer.core.part_sizes import PART_BYTES_MIN
from dwd.objects.values import Checksum, ChecksumKind
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.two_sides import Odd, Unspoken, held, put_in_parts
from tests.support.objects.bodies import ADMIN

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


async def start(server: str, shape: str, outward: str = "yes", *, version: int = 23, **more) -> MirrorSite:
    site = MirrorSite(delete="yes", every="604800", outward=outward)
    site.meta.active_version = version
    await site.sides.open()
    site.sides.far.opaque, site.sides.far.returns_checksums = server != "plain", server == "kms"
    await site.kind.queued(site.job.id, site.arguments)
    await site.write(site.source, {"other": b"x"})
    await store(site, site.source, shape, b"o", **more)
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


async def copy_replace_and_delete(site, server: str, shape: str) -> None:
    """Checks each step of the life of a key, whose second contents have the size of its first."""
    site.target.opaque, site.target.returns_checksums = server != "plain", server == "kms"
    await site.write(site.source, {"other": b"x"})

    async def await_copy() -> None:
        async with asyncio.timeout(30):
            while await site.differences():  # noqa: ASYNC110 - it polls with a deadline
                await asyncio.sleep(0.01)

    for byte in (b"o", b"p", b""):
        expected = await (store(site, site.source, shape, byte) if byte else site.delete(site.source, "k"))
        site.restart()
        await site.follow(await_copy)
        assert (site.status().health, await site.differences()) == ("in sync", {})
        assert (site.target.reads[:], (await held(site.target)).get("k") == expected) == ([], True)
        site.target.reads.clear()


@pytest.mark.parametrize("shape", ["whole", "unequal parts", "equal parts"])
@pytest.mark.parametrize("server", ["plain", "kms"])
@pytest.mark.parametrize("packing", ["compressed", "encrypted"])
async def test_own_copy_follows_a_packed_source(node, packing, server, shape) -> None:
    site, is_encrypted = MirrorSite(delete="yes", every="604800"), packing == "encrypted"
    await site.sides.open()
    encryption = Encryption(mode=EncryptionMode.CLUSTER) if is_encrypted else NOT_ENCRYPTED
    await node.service.set_bucket_at_rest(
        ADMIN, "bkt", compression=int(not is_encrypted), encryption=encryption, deadline=soon()
    )
    site.source = site.sides.near = own_bucket.OwnBucket(node.service, CLOCK, "bkt")
    await copy_replace_and_delete(site, server, shape)


@pytest.mark.parametrize("shape", ["whole", "equal parts"])
@pytest.mark.parametrize("server", ["plain", "kms"])
async def test_own_copy_in_a_versioned_target_follows_its_source(node, server, shape) -> None:
    site = MirrorSite(delete="yes", every="604800")
    await site.sides.open()
    await node.service.set_versioning(ADMIN, "bkt", Versioning.ENABLED, deadline=soon())
    site.target = site.sides.far = Odd(node.service, CLOCK, "bkt")
    await copy_replace_and_delete(site, server, shape)


@pytest.mark.parametrize("change", ["write", "delete"])
@pytest.mark.parametrize("shape", ["whole", "equal parts"])
@pytest.mark.parametrize("server", SERVERS)
async def test_own_copy_of_the_last_release_follows_its_source(server, shape, change) -> None:
    site = await start(server, shape, version=22)
    assert (await site.target.find("k")).headers.user["dwd-mirror"].count("-") == 1
    site.meta.active_version = 23
    site.restart()
    await site.follow(rest)
    await change_source(site, change)
    assert (site.status().health, await site.differences()) == ("in sync", {})


def refuse_checksums_of_parts(monkeypatch, site, step: str, code: str) -> None:
    call = getattr(site.target, step)

    async def refuse(*arguments, **more):
        match step:
            case "begin_upload":
                has_checksum = more["checksum_kind"]
            case "put_part":
                has_checksum = arguments[3].get_crc32()
            case _:
                has_checksum = arguments[2][0].checksum
        if has_checksum:
            raise parse_error_response(400, {}, f"<Error><Code>{code}</Code></Error>".encode()).error
        return await call(*arguments, **more)

    monkeypatch.setattr(site.target, step, refuse)


@pytest.mark.parametrize("change", ["write", "delete"])
@pytest.mark.parametrize(
    ("step", "code"),
    [("begin_upload", "NotImplemented"), ("put_part", "InvalidRequest"), ("complete_upload", "InvalidPart")],
)
async def test_own_copy_follows_its_source_when_parts_must_have_no_checksums(monkeypatch, step, code, change) -> None:
    site = await start("kms", "whole")
    refuse_checksums_of_parts(monkeypatch, site, step, code)
    await site.follow(lambda: store(site, site.source, "equal parts", b"p"), rest, rest)
    assert (site.status().health, await site.differences(), site.status().findings.uploads) == ("in sync", {}, ())
    await change_source(site, change)
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_upload_is_resumed_when_parts_must_have_no_checksums(monkeypatch) -> None:
    site = await start("kms", "whole")
    refuse_checksums_of_parts(monkeypatch, site, "begin_upload", "NotImplemented")
    errors = [Unavailable("remote.internal_error", "no"), DEFAULT]
    monkeypatch.setattr(
        site.target, "complete_upload", AsyncMock(wraps=site.target.complete_upload, side_effect=errors)
    )
    monkeypatch.setattr(site.target, "put_part", put_part := AsyncMock(wraps=site.target.put_part))
    await site.follow(lambda: store(site, site.source, "equal parts", b"p"), rest, rest, rest, seconds=10)
    assert (await site.differences(), put_part.await_count) == ({}, 3)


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
