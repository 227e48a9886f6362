"""Reading: one block ahead, nothing running after the reader was left, exact ranges."""

import asyncio
import contextlib
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from dwd.base.errors import Busy, Corrupt, InvalidArgument, NotFound, Unavailable
from dwd.base.limits import BLOCK_BYTES
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.download_pace import PACED_BYTES_MAX, PACED_BYTES_MIN, begin_download
from dwd.objects.memory_budgets import HELD_BYTES_MAX, NARROW_BYTES
from dwd.objects.read_spans import SLOW_CROWD
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.object_node import ObjectNode
from tests.support.fakes.waiting import PATIENCE_SECONDS, until
from tests.support.objects.bodies import ADMIN, Pieces
from tests.support.sampling import examples

BLOCKS = 4
SIZE = BLOCKS * BLOCK_BYTES


@pytest.fixture
async def uploaded(node: ObjectNode) -> Pieces:
    body = Pieces(BLOCKS)
    await node.service.put(ADMIN, "bkt", "k", body, headers=ObjectHeaders(), deadline=soon())
    return body


@pytest.fixture
def stored(uploaded: Pieces) -> bytes:
    """Python 3.11 calls `repr` on the result of an async fixture, which is slow for so many bytes."""
    return uploaded.data


async def test_one_block_is_fetched_ahead_when_a_client_reads_slowly(node: ObjectNode, stored: bytes) -> None:
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    chunks = reader.chunks()
    assert bytes((await anext(aiter(chunks)))[:1]) == stored[:1]
    await until(lambda: node.shelf.reads_ended == 2)
    assert [number for number, _, _ in node.shelf.reads] == [1, 2]
    await chunks.aclose()  # type: ignore[attr-defined]


@pytest.mark.parametrize(("length", "downloads"), [(NARROW_BYTES, 0), (NARROW_BYTES + 1, 1)])
async def test_small_range_takes_no_share_of_the_download_memory(
    node: ObjectNode, stored: bytes, length: int, downloads: int
) -> None:
    reader = await node.service.open(ADMIN, "bkt", "k", wanted=RangeRequest(first=5, last=length + 4), deadline=soon())
    async with contextlib.aclosing(reader.chunks()) as chunks:
        assert bytes(await anext(chunks)) == stored[5 : length + 5]
        assert node.context.budgets.held.downloads == downloads


async def test_fetch_ahead_ends_when_the_client_goes_away(node: ObjectNode, stored: bytes) -> None:
    assert stored
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    node.shelf.read_gate = asyncio.Event()
    taking = asyncio.create_task(anext(aiter(reader.chunks())))  # noqa: TID251
    await until(lambda: len(node.shelf.reads) == 2)
    taking.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await taking
    await until(lambda: node.shelf.reads_ended == 2)
    assert len(node.shelf.reads) == 2


async def test_reader_says_so_when_a_block_is_lost(node: ObjectNode, stored: bytes) -> None:
    del node.shelf.held[list(node.shelf.held)[2]]
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    chunks = aiter(reader.chunks())
    received = bytes(await anext(chunks)) + bytes(await anext(chunks))
    with pytest.raises(Corrupt) as caught:
        await anext(chunks)
    assert (caught.value.code, received) == ("test.gone", stored[: 2 * BLOCK_BYTES])


async def test_only_the_blocks_of_the_range_are_read(node: ObjectNode, stored: bytes) -> None:
    wanted = RangeRequest(first=BLOCK_BYTES + 7, last=2 * BLOCK_BYTES + 9)
    reader = await node.service.open(ADMIN, "bkt", "k", wanted=wanted, deadline=soon())
    received = b"".join([bytes(piece) async for piece in reader.chunks()])
    assert received == stored[BLOCK_BYTES + 7 : 2 * BLOCK_BYTES + 10]
    assert node.shelf.reads == [(2, 7, BLOCK_BYTES - 7), (3, 0, 10)]


@given(
    first=st.one_of(st.none(), st.integers(0, SIZE + 10)),
    span=st.one_of(st.none(), st.integers(0, SIZE)),
    suffix=st.integers(0, SIZE + 10),
)
@settings(max_examples=examples(40), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
async def test_any_range_is_the_slice_it_names(
    node: ObjectNode, stored: bytes, first: int | None, span: int | None, suffix: int
) -> None:
    if first is None:
        wanted = RangeRequest(suffix=suffix)
        expected = stored[SIZE - min(suffix, SIZE) :] if suffix else b""
    else:
        wanted = RangeRequest(first=first, last=None if span is None else first + span)
        expected = stored[first:] if span is None else stored[first : first + span + 1]
    opening = node.service.open(ADMIN, "bkt", "k", wanted=wanted, deadline=soon())
    if not expected:
        with pytest.raises(InvalidArgument, match="outside"):
            await opening
        return
    reader = await opening
    assert b"".join([bytes(piece) async for piece in reader.chunks()]) == expected
    assert reader.range.end - reader.range.start == len(expected)


async def test_reader_goes_on_with_what_it_opened_when_the_object_is_replaced(node: ObjectNode, stored: bytes) -> None:
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    await node.service.put(ADMIN, "bkt", "k", Pieces(1), headers=ObjectHeaders(), deadline=soon())
    assert b"".join([bytes(piece) async for piece in reader.chunks()]) == stored


async def test_key_of_another_bucket_is_not_found(node: ObjectNode, stored: bytes) -> None:
    assert stored
    with pytest.raises(NotFound) as caught:
        await node.service.open(ADMIN, "other", "k", deadline=soon())
    assert caught.value.code == "objects.no_such_bucket"


async def test_block_is_asked_for_again_when_its_nodes_are_busy_for_a_moment(
    node: ObjectNode, stored: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    reading, refusals = type(node.shelf).read, [Busy("blocks.node_busy", "full"), Unavailable("blocks.unreadable", "")]

    async def read(*arguments: Any, **named: Any) -> Any:
        if refusals:
            raise refusals.pop()
        return await reading(*arguments, **named)

    monkeypatch.setattr(type(node.shelf), "read", read)
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    assert b"".join([bytes(piece) async for piece in reader.chunks()]) == stored
    assert not refusals


async def test_only_the_first_block_fails_at_once_when_its_nodes_are_known_to_be_down(
    node: ObjectNode, stored: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    reading, seen, refused = type(node.shelf).read, [], set()

    async def read(shelf: Any, block: Any, **named: Any) -> Any:
        seen.append(block)
        if block not in refused:
            refused.add(block)
            raise Unavailable("blocks.unreadable", "", known_down=True, known_lost=True)
        return await reading(shelf, block, **named)

    async def whole() -> bytes:
        reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
        return b"".join([bytes(piece) async for piece in reader.chunks()])

    monkeypatch.setattr(type(node.shelf), "read", read)
    with pytest.raises(Unavailable):
        await whole()
    refused.intersection_update(seen[:1])
    assert await whole() == stored
    assert len(refused) > 1


async def test_later_block_fails_at_once_when_it_has_long_been_lost(
    node: ObjectNode, stored: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    reading, seen = type(node.shelf).read, []

    async def read(shelf: Any, block: Any, **named: Any) -> Any:
        seen.append(block)
        if block != seen[0] and seen.count(block) == 1:  # a second attempt would succeed
            raise Unavailable("blocks.unreadable", "", known_down=True, known_lost=True, long_lost=True)
        return await reading(shelf, block, **named)

    monkeypatch.setattr(type(node.shelf), "read", read)
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    with pytest.raises(Unavailable):
        _ = [piece async for piece in reader.chunks()]


async def test_reading_goes_on_when_the_deadline_of_opening_has_passed(
    node: ObjectNode, stored: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    deadline = soon()
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=deadline)
    chunks = reader.chunks()
    received = bytes(await anext(chunks))
    now = CLOCK.monotonic
    monkeypatch.setattr(type(CLOCK), "monotonic", lambda _: now() + PATIENCE_SECONDS)
    assert CLOCK.monotonic() > deadline
    assert received + b"".join([bytes(piece) async for piece in chunks]) == stored


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.objects.memory_budgets.WAIT_SECONDS_MAX", 0.001)


@pytest.mark.usefixtures("impatient")
async def test_only_narrow_spans_are_fetched_when_there_is_no_room_for_more(node: ObjectNode, stored: bytes) -> None:
    budget = node.context.budgets.held.budget
    async with budget.hold(HELD_BYTES_MAX, deadline=soon()):
        reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
        chunks = reader.chunks()
        assert bytes(await anext(chunks)) == stored[:NARROW_BYTES]
        assert len(node.shelf.reads) == 1
        assert b"".join([bytes(piece) async for piece in chunks]) == stored[NARROW_BYTES:]
        assert {length for _, _, length in node.shelf.reads[:-1]} == {NARROW_BYTES}
    assert (budget.used, node.context.budgets.reading.used) == (0, 0)


@pytest.mark.usefixtures("impatient")
async def test_room_is_given_back_when_clients_stall_and_leave(node: ObjectNode, stored: bytes) -> None:
    held, stalled = node.context.budgets.held, []
    for number in range(200):
        reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
        chunks = reader.chunks()
        assert bytes(await anext(chunks))
        assert held.budget.used <= HELD_BYTES_MAX
        assert held.downloads == number + 1
        stalled.append(chunks)
    assert held.budget.used > HELD_BYTES_MAX // 2
    for chunks in stalled:
        await chunks.aclose()
    assert (held.budget.used, held.budget.lent, held.downloads) == (0, 0, 0)


@pytest.mark.usefixtures("stored")
@pytest.mark.parametrize(("others_bytes", "blocks"), [(0, 2), (HELD_BYTES_MAX // 2, 1)])
async def test_block_is_read_ahead_only_when_memory_is_spare(node: ObjectNode, others_bytes: int, blocks: int) -> None:
    budget, reader = node.context.budgets.held.budget, await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    async with budget.hold(others_bytes, deadline=soon()), contextlib.aclosing(reader.spans()) as spans:
        _ = await anext(spans)
        assert budget.used - others_bytes == blocks * BLOCK_BYTES


async def test_downloads_have_equal_shares_when_there_are_many(node: ObjectNode, stored: bytes) -> None:
    room, share = node.context.budgets.held, HELD_BYTES_MAX // 64
    async with contextlib.AsyncExitStack() as stack:
        for _ in range(64):
            stack.enter_context(room)
        widths = set()
        while room.has_room():
            lease = await room.reserve(width := room.span_bytes(), line=object())
            assert lease is not None
            widths.add(width)
        assert share / 2 < min(widths) <= share, "the last is given its share, though the first ones had more"
        assert max(widths) == BLOCK_BYTES
    assert room.downloads == 0


async def test_lone_span_has_no_task_and_lends_its_rooms_when_it_is_late(
    node: ObjectNode, stored: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.objects.read.LEND_SECONDS", 0.01)
    budgets = (node.context.budgets.held.budget, node.context.budgets.reading)
    reader = await node.service.open(ADMIN, "bkt", "k", wanted=RangeRequest(suffix=BLOCK_BYTES), deadline=soon())
    node.shelf.read_gate = asyncio.Event()
    async with contextlib.aclosing(reader.spans()) as spans, asyncio.TaskGroup() as group:
        taking = group.create_task(anext(spans))
        await until(lambda: all(budget.lent == BLOCK_BYTES for budget in budgets))
        assert not len(node.context.tasks)
        node.shelf.read_gate.set()
        assert b"".join(await taking) == stored[-BLOCK_BYTES:]
    assert [(budget.used, budget.lent) for budget in budgets] == [(0, 0), (0, 0)]


async def test_read_ahead_is_dropped_when_the_client_turns_out_slow(node: ObjectNode, stored: bytes) -> None:
    held, pace = node.context.budgets.held, begin_download()
    spans = (await node.service.open(ADMIN, "bkt", "k", deadline=soon())).spans()
    pieces = await anext(spans)
    assert held.budget.used == 2 * BLOCK_BYTES
    pace.set_slow(is_slow=True)
    assert (held.budget.used, len(held.slow)) == (0, 1)
    pieces += await anext(spans)
    assert (sum(map(len, pieces)), held.budget.used, held.budget.lent) == (BLOCK_BYTES + PACED_BYTES_MIN, 0, 0)
    pace.set_slow(is_slow=False)
    assert b"".join(pieces + [piece async for span in spans for piece in span]) == stored
    assert not held.slow


@pytest.mark.parametrize(("waited_seconds", "widest"), [(0.0, BLOCK_BYTES), (0.5, PACED_BYTES_MAX)])
async def test_download_must_prove_fast_when_many_are_slow(
    node: ObjectNode, stored: bytes, waited_seconds: float, widest: int
) -> None:
    node.context.budgets.held.slow.update(range(SLOW_CROWD))
    pace, sizes = begin_download(), []
    async for span in (await node.service.open(ADMIN, "bkt", "k", deadline=soon())).spans():
        sizes.append(sum(map(len, span)))
        if pace.span_bytes:
            pace.record(sizes[-1], waited_seconds, BLOCK_BYTES)
    assert (sizes[0], max(sizes), sum(sizes)) == (PACED_BYTES_MIN, widest, len(stored))


async def test_spans_widen_when_a_slow_tier_becomes_fast(
    node: ObjectNode, stored: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dwd.objects.read_spans.is_remote_tier", bool)
    monkeypatch.setattr("dwd.objects.read.is_remote_tier", bool)
    reader = await node.service.open(ADMIN, "bkt", "k", deadline=soon())
    node.context.budgets.held.record_tier_read(reader.extents[0].owned.stored.profile, BLOCK_BYTES, 600)
    _ = begin_download()
    sizes = [sum(map(len, span)) async for span in reader.spans()]
    assert (sizes[0], max(sizes), sum(sizes)) == (NARROW_BYTES, BLOCK_BYTES, len(stored))


async def test_block_list_is_shared_when_a_slow_crowd_reads_one_object(node: ObjectNode, stored: bytes) -> None:
    held = node.context.budgets.held
    held.slow.add("another download")
    first, second = [await node.service.open(ADMIN, "bkt", "k", deadline=soon()) for _ in range(2)]
    for reader in (first, second):
        async with contextlib.aclosing(reader.chunks()) as chunks:
            assert stored.startswith(await anext(chunks))
    assert first.extents is second.extents
    different = (first.extents[0],) * BLOCKS
    assert held.deduplicate_block_list(different) is different
