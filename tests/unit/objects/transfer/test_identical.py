"""A copy has the tags and encryption of its source, and an import that leaves out versions does not succeed."""

from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import DwError
from dwd.base.units import MIB
from dwd.objects.encryption import KmsOptions
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.lookup import confirm_tags
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.cloud import serve_cloud
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.mirror_site import PAIR, MirrorSite, list_all
from tests.support.fakes.scripted_server import MODIFIED, Scripted, error, scripted
from tests.support.fakes.solo_job import carry_out
from tests.support.fakes.two_sides import TwoSides, fill, held, put_in_parts

ENCRYPTED = ObjectHeaders(kms=KmsOptions())


@pytest.fixture
async def sides():
    return await TwoSides(ManualClock()).open()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("denied", "data"), [("versioning", b"new"), ("versioning", None), ("versioning versions", b"new")]
)
async def test_import_finds_one_versioned_key_when_the_setting_is_unreadable(sides, monkeypatch, denied, data) -> None:
    async with serve_cloud(monkeypatch) as cloud:
        sides.far, cloud.denied = cloud.bucket, set(denied.split())
        for number in range(60):
            cloud.store(f"k{number:02}", b"old")
        assert (await carry_out(ImportKind(sides), PAIR)).result.startswith("60 objects (180 B) are identical")
        cloud.versioned = True
        cloud.store("k31", data)
        with pytest.raises(DwError, match="keeps versions"):
            await carry_out(ImportKind(sides), PAIR)
        assert "left out" in (await carry_out(ImportKind(sides), {**PAIR, "versions": "no"})).result


async def test_multipart_import_has_the_tags_that_head_omits(sides, monkeypatch) -> None:
    await put_in_parts(sides.far, "big", [bytes(5 * MIB), b"end"], ObjectHeaders(tags={"team": "red"}))
    find = sides.far.find

    async def find_without_tags(key):
        return replace(await find(key), headers=ObjectHeaders())

    monkeypatch.setattr(sides.far, "find", find_without_tags)
    await carry_out(ImportKind(sides), PAIR)
    assert (await sides.near.find("big")).headers.tags == {"team": "red"}


async def test_tags_are_asked_for_when_neither_head_shows_any() -> None:
    head = Scripted(headers={"etag": f'"{"a" * 32}"', "last-modified": MODIFIED})
    tags = Scripted(body=b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>")
    async with scripted([head, tags, error("AccessDenied", status=403)]) as (bucket, _):
        found = await bucket.find("k")
        assert [await confirm_tags(bucket, found, {}) for _ in range(2)] == [{"a": "b"}, {}]


async def test_repeated_import_encrypts_a_plaintext_copy(sides) -> None:
    await fill(sides.far, {"a": b"secret"})
    await carry_out(kind := ImportKind(sides), PAIR)
    await fill(sides.far, {"a": b"secret"}, ENCRYPTED)
    assert [entry.reason for entry in await list_all(kind, PAIR)] == ["its copy is not encrypted"]
    await carry_out(kind, PAIR)
    assert ((await sides.near.find("a")).is_encrypted, await list_all(kind, PAIR)) == (True, [])


@pytest.mark.parametrize("encryption", ["on request", "never", "aws:kms"])
async def test_mirror_asks_for_encryption_only_where_that_works_and_is_not_the_default(monkeypatch, encryption) -> None:
    site = MirrorSite(no_encryption="yes" if encryption == "never" else "no")
    await site.sides.open()
    await site.write(site.source, {"plain": b"1"})
    await site.write(site.source, {"secret": b"2"}, headers=ENCRYPTED)
    async with serve_cloud(monkeypatch) as cloud:
        site.sides.far, cloud.encryption = cloud.bucket, encryption
        monkeypatch.setattr(cloud.bucket, "mark_time", AsyncMock(return_value=0))
        await site.follow()
        stored = [version.metadata.get("x-amz-server-side-encryption") for version in cloud.current().values()]
        assert stored == {"on request": [None, "AES256"], "never": [None] * 2, "aws:kms": ["aws:kms"] * 2}[encryption]
        assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_encrypted_object_is_not_sent_to_a_server_that_cannot_encrypt_once_the_upgrade_has_ended() -> None:
    site = MirrorSite()
    await site.sides.open()
    site.target.can_encrypt = site.target.encrypts_on_request = AsyncMock(return_value=False)
    site.meta.active_version = 22
    await site.write(site.source, {"early": b"1"}, headers=ENCRYPTED)
    await site.follow()
    site.meta.active_version = 23
    await site.write(site.source, {"plain": b"2"})
    await site.write(site.source, {"secret": b"3"}, headers=ENCRYPTED)
    await site.follow()
    assert (site.status().health, (await held(site.target)).keys()) == ("incomplete", {"early", "plain"})
    assert "--no-encryption" in site.status().findings.pending[0].why


@pytest.mark.parametrize("encryption", ["on request", "never", "aws:kms"])
async def test_mirror_of_an_encrypted_bucket_is_refused_when_the_server_cannot_encrypt(monkeypatch, encryption) -> None:
    site = MirrorSite()
    await site.sides.open()
    async with serve_cloud(monkeypatch) as cloud:
        site.sides.far, cloud.encryption = cloud.bucket, encryption
        await site.kind.plan(site.arguments, force=False)
        site.sides.encrypts_here = AsyncMock(return_value=True)
        await site.kind.plan({**site.arguments, "no_encryption": "yes"}, force=False)
        with pytest.raises(DwError, match="showed no encryption") if encryption == "never" else nullcontext():
            await site.kind.plan(site.arguments, force=False)
