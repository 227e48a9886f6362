"""A bucket over HTTP, and one of this cluster behind the same port."""

from collections.abc import AsyncIterator

import pytest

from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.s3client.server import Server
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.runtime.clock import SystemClock, SystemRng
from tests.contract.remote_bucket_contract import RemoteBucketContract
from tests.support.fakes.gateway import ACCESS_KEY, ALICE, SECRET_KEY, gateway
from tests.support.fakes.memory_objects import MemoryObjects


class TestHttpBucket(RemoteBucketContract):
    @pytest.fixture
    async def bucket(self) -> AsyncIterator[RemoteBucket]:
        async with gateway() as running, Server(clock=SystemClock(), rng=SystemRng()) as server:
            await running.objects.create_bucket(ALICE, "bkt", deadline=SystemClock().monotonic() + 10)
            keys = FixedCredentials(Keys(access_key=ACCESS_KEY, secret_key=SECRET_KEY))
            yield HttpBucket(server, keys, ServerAddress(endpoint=f"http://127.0.0.1:{running.port}"), "bkt")


class TestOwnBucket(RemoteBucketContract):
    @pytest.fixture
    async def bucket(self) -> RemoteBucket:
        objects = MemoryObjects(SystemClock())
        await objects.create_bucket(ALICE, "bkt", deadline=SystemClock().monotonic() + 10)
        return OwnBucket(objects, SystemClock(), "bkt")
