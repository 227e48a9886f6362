"""What an upload leaves behind when it fails at each of its steps: nothing, or what metadata will collect."""

import asyncio
import base64
import contextlib
import hashlib
import weakref
from collections.abc import AsyncGenerator
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest

from dwd.api.s3.body import UploadBody
from dwd.api.s3.core.payload import plan_payload
from dwd.base.errors import Conflict, DwError, InvalidArgument, OutcomeUnknown, Unavailable
from dwd.base.limits import BLOCK_BYTES, OBJECT_BYTES_MAX
from dwd.meta.core.shard.commands import DropStaged, PutObject, PutPart, StageBlocks
from dwd.meta.core.shard.queries import GetCounts
from dwd.objects.memory_budgets import WRITING_BYTES_MAX
from dwd.objects.upload import STAGE_EVERY_BLOCKS, WRITES_AHEAD
from dwd.objects.values import ObjectHeaders, Precondition
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from dwd.runtime.files import Buffer
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import INLINE_BYTES_MAX, ObjectNode
from tests.support.fakes.waiting import until
from tests.support.objects.bodies import ADMIN, BytesBody, Pieces, pattern
from tests.support.objects.faults import failing


async def put(node: ObjectNode, body: Any, *, key: str = "k", precondition: Precondition | None = None) -> Any:
    return await node.service.put(
        ADMIN, "bkt", key, body, headers=ObjectHeaders(), precondition=precondition or Precondition(), deadline=soon()
    )


async def counts(node: ObjectNode) -> tuple[int, int]:
    """Objects, and blocks that metadata answers for."""
    answer = await node.meta.read_group(SHARD, GetCounts(), deadline=soon())
    return answer.objects, answer.blocks


async def test_every_written_block_is_given_up_when_the_body_breaks_off(node: ObjectNode) -> None:
    with pytest.raises(InvalidArgument, match="does not match"):
        await put(node, Pieces(5, breaks=True))
    assert node.shelf.writes == 5
    assert (node.shelf.held, await counts(node)) == ({}, (0, 0))


async def test_body_is_not_read_when_its_declared_size_is_above_the_limit(node: ObjectNode) -> None:
    body = BytesBody(pattern(BLOCK_BYTES))
    body.length = OBJECT_BYTES_MAX + 1
    with pytest.raises(InvalidArgument, match="at most 5 TiB"):
        await put(node, body)
    assert node.shelf.writes == 0


async def test_other_blocks_are_given_up_when_one_cannot_be_written(node: ObjectNode) -> None:
    node.shelf.fail_at = 3
    with pytest.raises(Unavailable) as caught:
        await put(node, Pieces(6))
    assert caught.value.code == "test.write_failed"
    assert (node.shelf.held, await counts(node)) == ({}, (0, 0))


async def test_written_blocks_are_given_up_when_the_client_vanishes(node: ObjectNode) -> None:
    upload = asyncio.create_task(put(node, Pieces(4, hangs=True)))  # noqa: TID251
    await until(lambda: len(node.shelf.held) == 4)
    upload.cancel()
    with pytest.raises(asyncio.CancelledError):
        await upload
    assert (node.shelf.held, await counts(node)) == ({}, (0, 0))


async def test_blocks_are_given_up_when_the_precondition_fails(node: ObjectNode) -> None:
    await put(node, Pieces(1))
    kept = set(node.shelf.held)
    with pytest.raises(Conflict):
        await put(node, Pieces(3), precondition=Precondition(if_none_match=("*",)))
    assert (set(node.shelf.held), len(node.shelf.discarded)) == (kept, 3)


@pytest.mark.parametrize("took_effect", [False, True])
async def test_blocks_stay_when_nobody_knows_whether_the_put_happened(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch, *, took_effect: bool
) -> None:
    failing(monkeypatch, PutObject, OutcomeUnknown("test.lost", "the answer got lost"), after=took_effect)
    with pytest.raises(OutcomeUnknown):
        await put(node, Pieces(2))
    assert (len(node.shelf.held), node.shelf.discarded) == (2, [])


async def test_blocks_are_given_up_when_the_put_certainly_did_not_happen(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing(monkeypatch, PutObject, Unavailable("test.no_leader", "no leader"))
    with pytest.raises(Unavailable):
        await put(node, Pieces(2))
    assert node.shelf.held == {}


async def test_part_keeps_or_gives_up_its_blocks_as_a_put_does(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = await node.service.create_upload(
        ADMIN, "bkt", "k", headers=ObjectHeaders(), checksum_kind=None, deadline=soon()
    )
    error: DwError
    for error, kept in ((Unavailable("test.x", "no"), 0), (OutcomeUnknown("test.x", "who knows"), 1)):
        with monkeypatch.context() as patch:
            failing(patch, PutPart, error)
            with pytest.raises(type(error)):
                await node.service.put_part(ADMIN, "bkt", "k", made.upload_id, 1, Pieces(1), deadline=soon())
        assert len(node.shelf.held) == kept


async def test_no_byte_is_stored_when_a_part_names_no_upload(node: ObjectNode) -> None:
    with pytest.raises(DwError) as caught:
        await node.service.put_part(ADMIN, "bkt", "k", "f" * 32, 1, Pieces(1), deadline=soon())
    assert (caught.value.code, node.shelf.writes) == ("objects.no_such_upload", 0)


@pytest.mark.slow
async def test_rows_are_staged_on_the_way_when_an_object_is_large(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = failing(monkeypatch, DropStaged, Unavailable("test.unused", "no"))
    blocks = STAGE_EVERY_BLOCKS * 2 + 3
    await put(node, Pieces(blocks))
    staged = [command for command in seen if isinstance(command, StageBlocks)]
    (last,) = (command for command in seen if isinstance(command, PutObject))
    assert [(c.position, len(c.blocks)) for c in staged] == [(0, STAGE_EVERY_BLOCKS), (STAGE_EVERY_BLOCKS,) * 2]
    assert (len(last.blocks), last.staged) == (3, staged[0].staged)
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    order = [bytes(piece[:1])[0] async for piece in reader.chunks()]
    assert order == list(range(blocks))


@pytest.mark.slow
async def test_staged_rows_are_dropped_and_the_rest_given_up_when_a_large_upload_fails(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = failing(monkeypatch, DropStaged, Unavailable("test.unused", "no"), after=True)
    with pytest.raises(InvalidArgument):
        await put(node, Pieces(STAGE_EVERY_BLOCKS + 4, breaks=True))
    (dropped,) = (command for command in seen if isinstance(command, DropStaged))
    (staged,) = (command for command in seen if isinstance(command, StageBlocks))
    assert dropped.staged == staged.staged
    named = {row.block for row in staged.blocks}
    assert set(node.shelf.held) == named, "metadata collects what it knows, nobody else may"
    assert len(node.shelf.discarded) == 4


@pytest.mark.parametrize("took_effect", [False, True])
async def test_staged_blocks_are_left_to_metadata_when_nobody_knows_whether_they_were_staged(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch, *, took_effect: bool
) -> None:
    seen = failing(monkeypatch, StageBlocks, OutcomeUnknown("test.lost", "the answer got lost"), after=took_effect)
    with pytest.raises(OutcomeUnknown):
        await put(node, Pieces(STAGE_EVERY_BLOCKS + 3))
    (staged,) = (command for command in seen if isinstance(command, StageBlocks))
    (dropped,) = (command for command in seen if isinstance(command, DropStaged))
    assert dropped.staged == staged.staged
    assert {row.block for row in staged.blocks} <= set(node.shelf.held)


async def test_blocks_are_given_up_when_they_certainly_were_not_staged(
    node: ObjectNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing(monkeypatch, StageBlocks, Unavailable("test.no_leader", "no leader"))
    with pytest.raises(Unavailable):
        await put(node, Pieces(STAGE_EVERY_BLOCKS + 3))
    assert node.shelf.held == {}


async def test_few_blocks_are_on_their_way_at_once_when_devices_are_slow(node: ObjectNode) -> None:
    node.shelf.gate = asyncio.Event()
    body = Pieces(9)
    upload = asyncio.create_task(put(node, body))  # noqa: TID251
    await until(lambda: (body.taken, node.shelf.writes) == (WRITES_AHEAD + 1, WRITES_AHEAD))
    for _ in range(5):
        await asyncio.sleep(0)
    assert node.shelf.writes == WRITES_AHEAD
    node.shelf.gate.set()
    await upload
    assert node.shelf.writes == 9


async def test_no_block_is_read_ahead_when_other_writes_keep_the_devices_busy(node: ObjectNode) -> None:
    class Watching(Pieces):
        async def chunks(self) -> AsyncGenerator[Buffer]:
            yield bytes(BLOCK_BYTES)
            assert len(node.shelf.held) == 1

    node.shelf.gate, writing = asyncio.Event(), node.context.budgets.writing
    async with writing.hold(WRITING_BYTES_MAX // 2, deadline=soon()), asyncio.TaskGroup() as group:
        with patch("dwd.objects.upload.HASH_INLINE_BYTES_MAX", BLOCK_BYTES):
            _ = group.create_task(put(node, Watching(1)))
            await until(lambda: node.shelf.writes == 1)
        node.shelf.gate.set()


async def test_blocks_are_staged_by_age_when_the_devices_are_busy(node: ObjectNode, monkeypatch) -> None:
    seen = failing(monkeypatch, DropStaged, Unavailable("test.unused", "no"))
    monkeypatch.setattr("dwd.objects.upload.STAGE_SECONDS", 0)
    async with node.context.budgets.writing.hold(WRITING_BYTES_MAX // 2 + 1, deadline=soon()):
        await put(node, Pieces(1))
    assert any(isinstance(command, StageBlocks) for command in seen)


async def test_body_rides_in_its_command_exactly_up_to_the_inline_limit(node: ObjectNode) -> None:
    for size, writes in ((INLINE_BYTES_MAX, 0), (INLINE_BYTES_MAX + 1, 1)):
        body = Sized(size)
        await put(node, body)
        assert node.shelf.writes == writes
        reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
        assert b"".join([bytes(piece) async for piece in reader.chunks()]) == body.data


async def test_inline_bytes_lie_sealed_in_metadata(node: ObjectNode, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = failing(monkeypatch, DropStaged, Unavailable("test.unused", "no"))
    body = Sized(500)
    await put(node, body)
    (command,) = (c for c in seen if isinstance(c, PutObject))
    assert command.inline is not None
    assert body.data[:100] not in bytes(command.inline)


class Sized(Pieces):
    """One piece of `size` bytes."""

    def __init__(self, size: int) -> None:
        super().__init__(1)
        self.size = size

    @property
    def data(self) -> bytes:
        return b"s" * self.size

    async def chunks(self) -> Any:
        yield self.data


async def test_upload_waits_when_the_node_writes_as_many_blocks_as_it_may(node: ObjectNode) -> None:
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        taken = await node.context.budgets.writing.take(WRITING_BYTES_MAX, deadline=soon())
        body = Pieces(3)
        putting = group.create_task(put(node, body))
        await until(lambda: body.taken == 1)
        for _ in range(100):
            await asyncio.sleep(0)
        assert (body.taken, node.shelf.writes) == (1, 0)
        taken.release()
        await putting
    assert node.shelf.writes == 3


@pytest.mark.parametrize("body", [Pieces(5, breaks=True), Pieces(5)])
async def test_every_place_is_given_back_when_uploads_end_and_fail(node: ObjectNode, body: Pieces) -> None:
    for _ in range(8):
        with contextlib.suppress(InvalidArgument):
            await put(node, body)
    assert node.context.budgets.writing.used == 0


async def test_small_upload_returns_its_memory_when_its_write_fails_or_ends(node: ObjectNode) -> None:
    content, node.shelf.fail_at = pattern(INLINE_BYTES_MAX + 1), 1
    with pytest.raises(Unavailable):
        await put(node, BytesBody(content))
    assert (await put(node, BytesBody(content))).etag == hashlib.md5(content, usedforsecurity=False).hexdigest()
    writing = node.context.budgets.writing
    assert (writing.peak, writing.used, await counts(node)) == (len(content), 0, (1, 1))


async def test_written_block_is_let_go_when_the_next_one_is_waited_for(node: ObjectNode) -> None:
    class Watched(bytearray):
        """Can be referred to weakly."""

    class Waiting(Pieces):
        async def chunks(self) -> AsyncGenerator[Buffer]:
            blocks = [Watched(BLOCK_BYTES)]
            alive = weakref.ref(blocks[0])
            yield blocks.pop()
            await until(lambda: alive() is None, "the block to be freed")

    assert (await put(node, Waiting(1))).size == BLOCK_BYTES


@pytest.mark.parametrize("size", [INLINE_BYTES_MAX + 1, 300_000])
async def test_content_md5_is_computed_once_and_becomes_the_etag_only_when_it_is_right(node, monkeypatch, size):
    content, hashed = pattern(size), Mock()
    digest = hashlib.md5(content, usedforsecurity=False).digest()
    headers = {"content-length": str(size), "content-md5": base64.b64encode(digest).decode()}
    monkeypatch.setattr("dwd.objects.upload.hashlib", hashed)

    def body_of(sent: bytes) -> UploadBody:
        source, plan = Mock(read=AsyncMock(side_effect=[sent, b""])), plan_payload(headers, "UNSIGNED-PAYLOAD")
        filling = ByteBudget(SystemClock(), BLOCK_BYTES)
        return UploadBody(source, plan, None, None, filling=filling, seconds_for=float, step_seconds=20)

    with pytest.raises(InvalidArgument, match="Content-MD5"):
        await put(node, body_of(bytes(size)))
    assert await counts(node) == (0, 0)
    assert (await put(node, body_of(content))).etag == digest.hex()
    hashed.md5().update.assert_not_called()
