"""Quotas held to by the real service, through S3 and the operators' door."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.api.admin.rpc.lifecycle import LifecycleServicer
from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.base.ids import GroupId
from dwd.meta.core.control.commands import CreateUser
from dwd.objects import quotas
from dwd.objects.quotas import LOOK_SECONDS, Quotas
from dwd.pb.admin.v1 import lifecycle_pb2 as pb
from tests.support.fakes.gateway import Gateway, gateway
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode, object_node
from tests.support.fakes.waiting import PATIENCE_SECONDS


class Door:
    """The operators' service of a node."""

    def __init__(self, node: ObjectNode) -> None:
        self.context: Any = SimpleNamespace(meta=node.meta, clock=CLOCK, deadline=soon)
        self.service = LifecycleServicer(self.context)

    async def limit(self, holder: str, name: str, *, size: int = 0, objects: int = 0) -> pb.QuotaInfo:
        request = pb.SetQuotaRequest(holder=holder, name=name, bytes=size, objects=objects)
        return await self.service.SetQuota(request, self.context)

    async def show(self, holder: str, name: str) -> pb.QuotaInfo:
        return await self.service.ShowQuota(pb.ShowQuotaRequest(holder=holder, name=name), self.context)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[ObjectNode]:
    async with object_node(tmp_path) as found:
        await found.meta.control(CreateUser(name="alice"), deadline=soon())
        yield found


@pytest.fixture
async def s3(node: ObjectNode) -> AsyncIterator[Gateway]:
    async with gateway(objects=node.service) as running:
        for bucket in ("one", "two"):
            assert (await running.call("PUT", f"/{bucket}")).status == 200
        yield running


async def code(s3: Gateway, target: str, size: int, **headers: str) -> int:
    answer = await s3.call("PUT", target, b"x" * size, {name.replace("_", "-"): text for name, text in headers.items()})
    assert answer.status == 200 or b"<Code>QuotaExceeded</Code>" in answer.body
    return answer.status


async def test_bucket_never_passes_its_quota(s3: Gateway, node: ObjectNode) -> None:
    door = Door(node)
    assert await code(s3, "/one/before", 60) == 200
    found = await door.limit("bucket", "one", size=100, objects=3)
    assert (found.bytes, found.used_bytes, found.used_objects) == (100, 60, 1)
    assert [await code(s3, f"/one/{key}", size) for key, size in (("a", 41), ("a", 40), ("b", 0), ("c", 0))] == [
        403,
        200,
        200,
        403,
    ]
    assert await code(s3, "/one/before", 10) == 200
    assert await code(s3, "/two/free", 1_000) == 200
    await door.limit("bucket", "one")
    assert await code(s3, "/one/c", 1_000) == 200


async def test_refused_object_leaves_no_blocks(s3: Gateway, node: ObjectNode) -> None:
    await Door(node).limit("bucket", "one", size=100)
    assert await code(s3, "/one/large", 100_000) == 403
    assert len(node.shelf.discarded) == 1


async def test_quota_of_a_user_covers_all_buckets(s3: Gateway, node: ObjectNode) -> None:
    door = Door(node)
    assert await code(s3, "/one/k", 60) == 200
    await door.limit("user", "alice", size=100)
    assert await code(s3, "/two/k", 41) == 403
    assert await code(s3, "/two/k", 40) == 200
    found = await door.show("user", "alice")
    assert (found.bytes, found.used_bytes, found.used_objects) == (100, 100, 2)


async def test_unfinished_uploads_take_no_more_than_the_quota_again(
    s3: Gateway, node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("FRESH_SECONDS", "REST_SHARE"):
        monkeypatch.setattr(quotas, name, 0)
    door = Door(node)
    assert await code(s3, "/one/k", 100_000) == 200
    await door.limit("bucket", "one", size=100_000)
    begun = (await s3.call("POST", "/one/k?uploads")).body.partition(b"<UploadId>")[2][:32].decode()
    part = f"/one/k?uploadId={begun}&partNumber="
    sizes = (100_001, 100_000, 1)
    assert [await code(s3, f"{part}{number}", size) for number, size in enumerate(sizes, 1)] == [403, 200, 403]
    await door.limit("bucket", "one")
    await door.limit("user", "alice", size=100_000)
    assert await code(s3, f"{part}3", 1) == 403
    await door.limit("user", "alice")
    assert await code(s3, f"{part}3", 1) == 200


async def test_writes_go_on_when_another_shard_does_not_answer(
    s3: Gateway, node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    await Door(node).limit("user", "alice", size=100)
    asked: list[float] = []

    async def silent(_group: GroupId, _query: Any, *, deadline: float) -> Any:
        asked.append(deadline - CLOCK.monotonic())
        raise Unavailable("meta.unavailable", "no leader")

    monkeypatch.setattr(node.meta, "read_group", silent)
    assert [await code(s3, "/one/k", size) for size in (60, 50, 101)] == [200, 200, 403]
    assert len(asked) == 1, "what failed is not tried again at once"
    assert asked[0] <= LOOK_SECONDS


async def test_writers_wait_for_a_look_up_no_longer_than_they_have_time(
    s3: Gateway, node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    await Door(node).limit("user", "alice", size=100)
    row, held_to = node.meta.view.bucket("one"), Quotas(node.meta, CLOCK)
    assert row is not None
    asked = asyncio.Event()

    async def hanging(_group: GroupId, _query: Any, *, deadline: float) -> Any:
        asked.set()
        await asyncio.Future()

    monkeypatch.setattr(node.meta, "read_group", hanging)
    async with asyncio.timeout(PATIENCE_SECONDS), asyncio.TaskGroup() as tasks:
        first = tasks.create_task(held_to.compute_shard_limit(row, "k", deadline=soon()))
        await asked.wait()
        await held_to.compute_shard_limit(row, "k", deadline=CLOCK.monotonic() + 0.01)
        assert first.cancel(), "it still looks"


async def test_quota_is_of_somebody_there_is(node: ObjectNode) -> None:
    door = Door(node)
    for holder in ("bucket", "user"):
        with pytest.raises(NotFound):
            await door.show(holder, "none")
    with pytest.raises(InvalidArgument):
        await door.show("planet", "earth")
