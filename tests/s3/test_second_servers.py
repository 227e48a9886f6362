"""The client against S3 servers that others wrote keeps the contract it keeps against ours."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from itertools import count
from typing import ClassVar

import pytest

from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.objects.encryption import KmsOptions
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.ports import NO_HEADERS, RemoteBucket
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.s3client.server import Server
from dwd.objects.transfer.lookup import find_counterparts
from dwd.runtime.clock import SystemClock, SystemRng
from tests.contract.remote_bucket_contract import HEADERS, STRANGE_KEYS, RemoteBucketContract, listed
from tests.support.fakes.two_sides import fill, held, put_in_parts
from tests.support.s3.second_servers import SERVERS, SecondServer

FILE_NAMES = tuple(key for key in STRANGE_KEYS if "//" not in key and ".." not in key and key[-1] != "/")
"""A server that keeps objects in directories has no empty or dotted parts of a path, and no bytes in a directory."""
_numbers = count()

UNENCRYPTED = set(Feature) - {Feature.SSE_S3, Feature.ENCRYPTED, Feature.KMS_CHECKSUM}


@pytest.fixture(scope="class")
def second(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecondServer]:
    with SERVERS[request.cls.kind](tmp_path_factory.mktemp(request.cls.kind)) as running:
        yield running


class OnSecondServer(RemoteBucketContract):
    """A bucket of its own for each test."""

    kind: ClassVar[str]
    supports: ClassVar = UNENCRYPTED - {Feature.IF_MATCH_UNQUOTED}

    @pytest.fixture
    async def bucket(self, second: SecondServer) -> AsyncIterator[RemoteBucket]:
        name = f"contract-{next(_numbers)}"
        second.client().create_bucket(Bucket=name)
        keys = FixedCredentials(Keys(access_key=second.access_key, secret_key=second.secret_key))
        async with Server(clock=SystemClock(), rng=SystemRng()) as server:
            yield HttpBucket(server, keys, ServerAddress(endpoint=second.endpoint), name, MemoryFeatures())

    async def test_probe_finds_the_features_and_leaves_nothing(self, bucket: HttpBucket) -> None:
        assert await bucket.detect_features("a/") - {Feature.SSE_S3} == self.supports
        assert await listed(bucket) == []
        assert not await bucket.has_object_lock()

    async def test_upload_is_encrypted_where_the_probe_says_so(self, bucket: HttpBucket) -> None:
        headers = replace(NO_HEADERS, kms=KmsOptions())
        await fill(bucket, {"whole": b"secret"}, headers)
        await put_in_parts(bucket, "parts", [b"secret"], headers)
        assert await held(bucket) == {"parts": b"secret", "whole": b"secret"}
        for key in ("whole", "parts"):
            assert (await bucket.find(key)).is_encrypted == await bucket.encrypts_on_request(key)

    async def test_listing_resumes_after_every_key(self, bucket: HttpBucket) -> None:
        await fill(bucket, dict.fromkeys(("a-b", "a.c/1", "a/", "a/1", "a/b/", "a/b/2", "a0", "e/", "z/"), b""))
        objects = [one async for page in bucket.pages() for one in page]
        for number, one in enumerate(objects, 1):
            assert await listed(bucket, after=one.key) == [later.key for later in objects[number:]]
        assert "a/1" in await find_counterparts(
            bucket, [one for one in objects if one.key == "a/1"], prefix="", after="a-b"
        )

    @pytest.mark.campaign
    async def test_one_writer_creates_a_file_when_several_try(self, bucket: HttpBucket) -> None:
        target = S3Target(bucket, "repo")
        won = await asyncio.gather(*(target.put("a", [b"%d" % number]) for number in range(3)))
        assert sorted(won) == [False, False, True]
        assert await target.get("a") == b"%d" % won.index(True)
        assert await target.get("a", 5, 5) == b""
        await target.delete("never there")
        assert await listed(bucket) == ["repo/a"]


class TestSeaweedFs(OnSecondServer):
    kind = "seaweedfs"
    keys: ClassVar = FILE_NAMES


class TestMoto(OnSecondServer):
    kind = "moto"
    supports: ClassVar = OnSecondServer.supports - {Feature.CONTENT_MD5}
    tells_parts: ClassVar = False  # it compares If-Match with the ETag of the part
    names_missing_uploads: ClassVar = False  # it answers with a page about a KeyError


@pytest.mark.campaign
class TestMinio(OnSecondServer):
    kind = "minio"
    keys: ClassVar = FILE_NAMES


@pytest.mark.campaign
class TestGarage(OnSecondServer):
    kind = "garage"
    supports: ClassVar = {Feature.CONTENT_MD5}
    headers: ClassVar = replace(HEADERS, tags={})


@pytest.mark.campaign
class TestCeph(OnSecondServer):
    kind = "ceph"
    supports: ClassVar = UNENCRYPTED - {Feature.IF_MATCH}
    tells_parts: ClassVar = False

    async def test_file_is_not_replaced_when_versioning_is_on(self, bucket: HttpBucket, second: SecondServer) -> None:
        second.client().put_bucket_versioning(Bucket=bucket.name, VersioningConfiguration={"Status": "Enabled"})
        assert await bucket.detect_features("") == {Feature.TAGS, Feature.OBJECT_LOCK, Feature.CONTENT_MD5}
        assert [await S3Target(bucket, "").put("a", [data]) for data in (b"1", b"2")] == [True, False]
