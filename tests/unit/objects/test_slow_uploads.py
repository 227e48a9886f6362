"""Uploads whose bodies take hours, or find no memory for their partial blocks."""

import asyncio
import gc
import weakref
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB, MIB
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import DropStaged, PutObject, StageBlocks
from dwd.meta.workers.upkeep import UpkeepOptions
from dwd.objects import put as put_module
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.service import ObjectService
from dwd.objects.upload_budgets import PARTIAL_BLOCKS
from dwd.objects.values import ObjectHeaders
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.support.objects.bodies import ADMIN, BytesBody, pattern


class SlowBody(SystemClock):
    """A body, and the clock on which each of its pieces takes `seconds`."""

    def __init__(self, size, piece_bytes, seconds=0, *, breaks=False):
        self.data, self.length, self.waited = pattern(size), size, 0
        self._piece_bytes, self._seconds, self._breaks = piece_bytes, seconds, breaks

    def monotonic(self):
        return super().monotonic() + self.waited

    async def chunks(self):
        for start in range(0, self.length, self._piece_bytes):
            self.waited += self._seconds
            await asyncio.sleep(0)
            yield self.data[start : start + self._piece_bytes]
        if self._breaks:
            raise InvalidArgument("s3.incomplete_body", "the client left")

    def checksum(self):
        return None


def serve(node, body, monkeypatch):
    """Returns a service on the body's clock, and the list of its commands with their times. None may be late."""
    commands, propose = [], MetaClient.keyed

    async def keyed(self, command, *, deadline, **options):
        assert deadline > body.monotonic()
        commands.append((body.waited, command))
        return await propose(self, command, deadline=soon(), **options)

    monkeypatch.setattr(MetaClient, "keyed", keyed)
    return ObjectService(replace(node.context, clock=body)), commands


async def put(service, body, key="k", **options):
    return await service.put(ADMIN, "bkt", key, body, headers=ObjectHeaders(), deadline=soon(), **options)


async def read(node, key="k"):
    reader = await node.service.open(ADMIN, "bkt", key, deadline=soon())
    return b"".join([bytes(piece) async for piece in reader.chunks()])


async def test_waiting_for_the_body_does_not_use_up_the_deadline(node, monkeypatch):
    for size in (100, 100_000):
        with monkeypatch.context() as patch:
            body = SlowBody(size, size // 20, 50)
            service, _ = serve(node, body, patch)
            await put(service, body)
        assert await read(node) == body.data
    upload = await node.service.create_upload(
        ADMIN, "bkt", "k", headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
    )
    body = SlowBody(1_000, 50, 50)
    service, _ = serve(node, body, monkeypatch)
    assert (await service.put_part(ADMIN, "bkt", "k", upload.upload_id, 1, body, deadline=soon())).size == 1_000


async def test_other_regions_get_a_new_deadline_after_a_slow_body(node, monkeypatch):
    body, seconds_left = SlowBody(100, 5, 50), []

    async def begin_write(*_arguments, deadline, **_options):
        return deadline

    async def end_write(deadline, _version):
        seconds_left.append(deadline - body.monotonic())

    monkeypatch.setattr(put_module, "begin_write", begin_write)
    monkeypatch.setattr(put_module, "end_write", end_write)
    await put(serve(node, body, monkeypatch)[0], body)
    assert seconds_left[0] > 0


async def test_upload_of_14_hours_stages_each_block_before_it_or_the_list_is_old(node, monkeypatch):
    body = SlowBody(200_000, 200, 50)
    service, commands = serve(node, body, monkeypatch)
    await put(service, body)
    times = [0, *(seconds for seconds, _ in commands)]
    assert max(later - earlier for earlier, later in pairwise(times)) < UpkeepOptions().list_hours * 3_600 / 2
    assert {len(command.blocks) for _, command in commands} == {1}
    assert await read(node) == body.data


async def test_abandoned_slow_upload_gives_up_its_list_and_its_memory(node, monkeypatch):
    body = SlowBody(5 * MIB, 64 * KIB, 10, breaks=True)
    service, commands = serve(node, body, monkeypatch)
    with pytest.raises(InvalidArgument):
        await put(service, body)
    assert [type(command) for _, command in commands] == [StageBlocks, DropStaged]
    assert PARTIAL_BLOCKS.used == 0 < PARTIAL_BLOCKS.peak


async def test_encrypted_uploads_finish_in_shorter_blocks_when_memory_is_short(node, monkeypatch):
    budget = ByteBudget(SystemClock(), MIB)
    monkeypatch.setattr("dwd.objects.upload.PARTIAL_BLOCKS", budget)
    bodies = {str(number): SlowBody(MIB + number, 70_001) for number in range(6)}
    encryption = Encryption(mode=EncryptionMode.CLUSTER)
    await asyncio.gather(*(put(node.service, body, key, encryption=encryption) for key, body in bodies.items()))
    assert len(bodies) < node.shelf.writes <= 4 * len(bodies)
    assert budget.used == 0
    for key, body in bodies.items():
        assert await read(node, key) == body.data


async def test_small_upload_does_not_wait_for_the_writes_of_large_ones(node):
    writing = node.context.budgets.writing
    async with writing.hold(writing.limit, deadline=soon()):
        await put(node.service, BytesBody(pattern(200 * KIB)))
    assert await read(node) == pattern(200 * KIB)


async def test_abandoned_upload_is_freed_without_a_garbage_collection(node):
    body = SlowBody(100_000, 50_000, breaks=True)
    reference = weakref.ref(body)
    gc.disable()
    try:
        with suppress(InvalidArgument):
            await put(node.service, body)
        del body
        assert reference() is None
    finally:
        gc.enable()


@pytest.mark.parametrize("breaks", [False, True])
async def test_blocks_are_staged_while_the_client_pauses(node, monkeypatch, breaks):
    class PausingBody(SlowBody):
        began = SystemClock().monotonic()

        def monotonic(self):
            return self.began + self.waited

        async def chunks(self):
            yield self.data[:-1]
            self.waited += 600
            await until(lambda: commands)
            if breaks:
                raise InvalidArgument("s3.incomplete_body", "the client left")
            yield self.data[-1:]

    monkeypatch.setattr("dwd.objects.upload.STAGE_SECONDS", 0.001)
    body = PausingBody(4 * MIB + 2, 0)
    service, commands = serve(node, body, monkeypatch)
    with suppress(InvalidArgument):
        await put(service, body)
    assert [type(command) for _, command in commands] == [StageBlocks, DropStaged if breaks else PutObject]
    assert breaks or await read(node) == body.data
