"""Configures replicated buckets, and holds their replication back."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from dwd.api.admin.rpc import bucket_regions
from dwd.base.replication import REPLICATION
from dwd.objects.authentication import Credential
from dwd.pb.admin.v1 import bucket_regions_pb2 as pb
from dwd.regions.replication import send_queues
from tests.support.fakes.gateway import ACCESS_KEY, SECRET_KEY, Answer, Gateway, gateway
from tests.support.fakes.memory_credentials import MemoryCredentials
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, USER, Site, World, federation
from tests.support.fakes.waiting import until

QUORUM = {"x-dwd-consistency": "quorum"}
STATUS = "x-amz-replication-status"


@asynccontextmanager
async def doors(world: World) -> AsyncIterator[list[Gateway]]:
    keys = MemoryCredentials(Credential(caller=replace(USER, access_key=ACCESS_KEY), secret=SECRET_KEY))
    async with AsyncExitStack() as stack:
        yield [await stack.enter_async_context(gateway(objects=site.objects, keys=keys)) for site in world.sites]


async def configure(site: Site, *, freshness_seconds: float = 0, **wish: Any) -> pb.BucketRegionsInfo:
    context: Any = SimpleNamespace(objects=site.objects, regions=site.parts, deadline=soon)
    request = pb.SetBucketRegionsRequest(bucket=BUCKET, **wish)
    with patch.object(bucket_regions, "FRESHNESS_SECONDS", freshness_seconds):
        return await bucket_regions.BucketRegionsServicer(context).SetBucketRegions(request, context)


@pytest.fixture
async def three(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    """No feed runs: objects travel by quorums alone."""

    async def never(*_: object, **__: object) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(send_queues, "send_feed", never)
    async with federation(tmp_path, "eu", "us", "ap") as made:
        yield made


def without(world: World, name: str) -> None:
    world.wires.heal()
    world.wires.cut(name, "eu", "us", "ap")


def refused(answer: Answer, status: int, *words: str) -> None:
    assert answer.status == status, answer.body
    assert all(word in answer.body.decode() for word in words), answer.body


def rule(arn: str, more: str = "") -> bytes:
    inside = f"<Status>Enabled</Status>{more}<Destination><Bucket>arn:aws:s3:{arn}</Bucket></Destination>"
    return f"<ReplicationConfiguration><Role/><Rule>{inside}</Rule></ReplicationConfiguration>".encode()


async def move(world: World, *names: str) -> None:
    """Returns once all regions go by the new holders, whatever the feeds have sent."""
    await configure(world.sites[0], regions=names)
    await until(lambda: len({site.meta.view.documents(BUCKET).get(REPLICATION) for site in world.sites}) == 1)
    for site in world.sites:
        await world.eventually(site.shares_all)


def held_back(monkeypatch: pytest.MonkeyPatch, lane: str) -> asyncio.Event:
    """Has the turns of a lane wait until the event is set."""
    real, free = getattr(send_queues, lane), asyncio.Event()

    async def turn(*arguments: Any, **more: Any) -> Any:
        await free.wait()
        return await real(*arguments, **more)

    monkeypatch.setattr(send_queues, lane, turn)
    return free
