"""Reads an object's metadata with one linearizable lookup, and then fetches its verified data in spans.
A span is a byte range of a block. While one span is being sent, the next is fetched.

Invariants: a reader holds at most two spans, unless it reads from a fast remote tier. A node's readers share one memory
budget (`dwd.objects.memory_budgets`), so spans shrink as readers are added. If the budget is used up, a reader fetches
one small span at a time. While a reader waits for a hung device, other readers may use its reserved memory.

Each step has a deadline but the whole read has none, so slow clients can read large objects. Transient failures are
retried, because a partly sent response cannot be replaced by an error. An error can still be sent at the first block,
so that block fails at once if its nodes are known to be down. Any block does if it has long been lost. The location of
an unreadable block is looked up again, because repair or re-encoding may have moved the block during the read.
"""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial

from dwd.base import backoff
from dwd.base.blocks import Owner
from dwd.base.errors import Busy, Corrupt, DeadlineExceeded, DwError, InvalidArgument, Unavailable
from dwd.base.ids import LogIndex
from dwd.base.units import KIB
from dwd.blocks.members import read_member
from dwd.blocks.pins.block_list import BlockList
from dwd.blocks.pins.registry import Pin
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.reader import KNOWN_DOWN, LONG_LOST
from dwd.blocks.remote_tiers import AWAY
from dwd.meta.core.shard.queries import GetBlocks, GetObject, GetPartBounds, HeadObject, ObjectAnswer, PartBounds
from dwd.meta.core.shard.rows import ObjectRow, PlacedBlock
from dwd.objects.access.actions import Action
from dwd.objects.at_rest import Unsealer, check_customer_key, object_encryption
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.consistency import read_at_consistency_level
from dwd.objects.context import Context, object_info
from dwd.objects.core.checksums import parse_checksum
from dwd.objects.core.ranges import ByteRange, RangeRequest, resolve
from dwd.objects.memory_budgets import NARROW_BYTES
from dwd.objects.moved_blocks import find_moved_block
from dwd.objects.ports import STEP_SECONDS
from dwd.objects.read_spans import Span, SpanQueue, read_remote_spans
from dwd.objects.read_through import RemoteAnswer
from dwd.objects.replication import read_replication_status
from dwd.objects.values import Caller, Checksum, ObjectInfo, ReplicationStatus
from dwd.objects.version_ids import resolve_requested_version
from dwd.runtime.budget import LEND_SECONDS
from dwd.runtime.files import Buffer

OUTAGE_STEPS = 10
"""How long a read waits for a network partition or pause to end, as a multiple of STEP_SECONDS.

It applies only once the read has sent data.
"""
SPANS_MAX = 2
"""The number of byte ranges that a reader holds in memory: the range being sent and the next."""
AGAIN_SECONDS_MIN = 0.05
AGAIN_SECONDS_MAX = 1.0
"""The longest backoff between attempts to read a block. The backoff starts at the minimum and doubles."""
UNPACK_INLINE_BYTES_MAX = 64 * KIB + 16
"""The most data that is decrypted or decompressed on the event loop. It is one unit of encryption, with its tag.

Passing so little to a thread would cost more than decoding it.
"""
BLOCKS_PER_LOOK = 1_000
"""How many block locations one metadata lookup returns. An object of up to about 4 GB needs no second lookup."""


async def head(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    *,
    customer_key: bytes = b"",
    version: str = "",
    action: Action = Action.GET_OBJECT,
    deadline: float,
) -> ObjectInfo:
    """Returns an object's metadata if the caller is allowed `action`. Only GET_OBJECT needs the SSE-C key.

    Raises the errors of `BucketAccess.authorize_object`, then those of `Unsealer`.
    """
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    query = HeadObject(bucket=bucket, key=key, version=name)
    answer = await read_at_consistency_level(context, access, key, query.version, query, deadline=deadline)
    row = access.authorize_object(action, key, answer, version=version)
    if action is Action.GET_OBJECT and (customer_key or row.sealing):
        check_customer_key(context.keys, access.row, key, row.sealing, customer_key)
    return object_info(row, replication=await read_replication_status(context, row, deadline=deadline))


async def open_object(
    context: Context,
    caller: Caller,
    bucket: str,
    key: str,
    *,
    wanted: RangeRequest | None = None,
    part_number: int | None = None,
    customer_key: bytes = b"",
    version: str = "",
    copied: bool = False,
    deadline: float,
) -> Reader:
    """Opens an object for reading. `copied` means that it is the source of a copy.

    Raises InvalidArgument objects.range_not_satisfiable or objects.no_such_part, and the errors of
    `BucketAccess.authorize_object` and `Unsealer`.
    """
    access = await load_bucket_access(context, caller, bucket, source=copied, deadline=deadline)
    version_id = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
    part: PartBounds | None = None
    if part_number is not None:
        bounds = GetPartBounds(bucket=bucket, key=key, number=part_number, version=version_id)
        part = (await read_at_consistency_level(context, access, key, version_id, bounds, deadline=deadline)).part
        wanted = None if part is None else RangeRequest(first=part.offset, last=part.offset + part.size - 1)
    query = GetObject(
        bucket=bucket,
        key=key,
        offset=(wanted.first or 0) if wanted is not None else 0,
        length=wanted.last + 1 - (wanted.first or 0) if wanted is not None and wanted.last is not None else -1,
        suffix=wanted.suffix if wanted is not None and wanted.suffix is not None else -1,
        limit=BLOCKS_PER_LOOK,
        version=version_id,
    )
    answer = await read_at_consistency_level(context, access, key, query.version, query, deadline=deadline)
    row = access.authorize_object(Action.GET_OBJECT, key, answer, version=version)
    if part_number is not None and part is None:
        raise InvalidArgument("objects.no_such_part", f"{bucket}/{key} has no part {part_number}")
    if row.sealing:
        await context.keys.prefetch_named_key(object_encryption(row.sealing).named_key)
    unsealer = Unsealer(context.keys, access.row, key, row.sealing, customer_key)
    status = await read_replication_status(context, row, deadline=deadline)
    if part is None:
        return Reader(context, row, answer, resolve(wanted, row.size), unsealer, replication=status)
    if part.etag not in {"", row.etag}:
        raise Unavailable("objects.changed_meanwhile", "the object was replaced during the lookup of one of its parts")
    span = ByteRange(start=part.offset, end=part.offset + part.size)
    return Reader(context, row, answer, span, unsealer, parse_checksum(part.checksum), replication=status)


class Reader:
    """An opened object. `chunks` yields the verified bytes of `range`, and pins their blocks against deletion."""

    _last_moved: PlacedBlock | None = None
    """The new location of the last moved block, cached so that its later spans need no lookup."""

    def __init__(
        self,
        context: Context,
        row: ObjectRow,
        answer: ObjectAnswer,
        wanted: ByteRange,
        unsealer: Unsealer,
        checksum: Checksum | None = None,
        *,
        replication: ReplicationStatus | None = None,
    ) -> None:
        self._context = context
        self._unsealer = unsealer
        self._row = row
        self._answer = answer
        self._range = wanted
        self._info = object_info(row, replication=replication)
        self._checksum = checksum

    @property
    def info(self) -> ObjectInfo:
        return self._info

    @property
    def unsealer(self) -> Unsealer:
        return self._unsealer

    @property
    def version(self) -> int:
        """The internal id of the opened version."""
        return self._row.version

    @property
    def changed_index(self) -> LogIndex:
        """The log index of the last change to the version's metadata."""
        return self._row.changed

    @property
    def encryption_metadata(self) -> bytes:
        """The object's encryption metadata at the time it was opened."""
        return self._row.sealing

    @property
    def extents(self) -> Sequence[PlacedBlock]:
        """The blocks that cover `range`. Empty if the first metadata lookup did not return all of them."""
        return () if self._answer.more else self._answer.blocks

    @property
    def range(self) -> ByteRange:
        return self._range

    @property
    def checksum(self) -> Checksum | None:
        whole = (self._range.start, self._range.end) == (0, self._row.size)
        return self._info.checksum if self._checksum is None and whole else self._checksum

    def within(self, wanted: ByteRange) -> Reader:
        """Returns a reader for a subrange of the same version."""
        blocks = self._answer.blocks
        first = bisect_right(blocks, wanted.start, key=lambda placed: placed.end)
        answer = replace(self._answer, blocks=blocks[first:])
        return Reader(self._context, self._row, answer, wanted, self._unsealer, replication=self._info.replication)

    async def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the verified data of `range` in order. See `ObjectReader`."""
        async with aclosing(self.spans()) as spans:
            async for span in spans:
                while span:
                    yield span.pop(0)

    def spans(self) -> AsyncGenerator[list[Buffer]]:
        """Yields the same data as `chunks`, in one list per fetch."""
        answer, wanted = self._answer, self._range
        if answer.inline is not None or isinstance(answer, RemoteAnswer):
            return self._stream_inline_or_remote()
        if 0 < wanted.end - wanted.start <= NARROW_BYTES and answer.blocks:
            placed = answer.blocks[0]
            if placed.offset <= wanted.start and wanted.end <= placed.end:
                return self._stream_small_range(placed)
        return self._stream_blocks()

    async def _stream_inline_or_remote(self) -> AsyncGenerator[list[Buffer]]:
        """Yields the object's inline data, or fetches its data from another region or a backup."""
        if self._answer.inline is not None:
            yield [self._open_inline(self._answer.inline)]
        elif isinstance(self._answer, RemoteAnswer):
            held = self._context.budgets.held
            async with aclosing(read_remote_spans(self._answer.loan, self._range, self._unsealer, held)) as spans:
                async for span in spans:
                    yield span

    def _open_inline(self, sealed: bytes) -> Buffer:
        plain = self._unsealer.open_inline(sealed, self._row.size)
        if len(plain) != self._row.size:
            raise Corrupt(
                "objects.size_differs",
                f"{self._row.bucket}/{self._row.key}: the stored data does not match the recorded size",
            )
        whole = self._range.start == 0 and self._range.end == len(plain)
        return plain if whole else memoryview(plain)[self._range.start : self._range.end]

    async def _stream_small_range(self, placed: PlacedBlock) -> AsyncGenerator[list[Buffer]]:
        """Yields a range within one block that is too small to need reserved memory, and so needs no `SpanQueue`."""
        with Pin(self._context.pins, self._row.bucket, (placed,)):
            yield list(await self._read_plaintext(placed, self._range.start, self._range.end - self._range.start))

    async def _stream_blocks(self) -> AsyncGenerator[list[Buffer]]:
        """Yields spans, prefetching the next if memory allows. A read of only one span needs no separate task."""
        held = self._context.budgets.held
        if held.slow and len(self._answer.blocks) > 1:
            self._answer = replace(self._answer, blocks=held.deduplicate_block_list(self._answer.blocks))
        end, pin = self._range.end, Pin(self._context.pins, self._row.bucket, self._answer.blocks)
        with pin, SpanQueue(held, self._range, self._answer.blocks) as queue:
            spans, pin.rest = queue.spans, self._open_remaining_blocks() if self._answer.more else None
            if pin.rest:
                await self._context.pins.load_before_merge(pin.rest)
            while spans or queue.position < end:
                while queue.position < end and (
                    not spans or ((len(spans) < SPANS_MAX or queue.may_prefetch_more()) and queue.may_read_ahead())
                ):
                    if pin.rest and not queue.blocks:
                        page = await self._retry_if_begun(queue.position, partial(pin.rest.read_page, queue.position))
                        queue.blocks.extend(page.blocks)
                    if (span := await queue.append_next()) is None:
                        name, position = f"{self._row.bucket}/{self._row.key}", queue.position
                        raise Corrupt("objects.blocks_missing", f"{name}: the metadata has no block at byte {position}")
                    if len(spans) > 1 or (queue.position < end and queue.may_read_ahead()):
                        span.fetching = self._context.tasks.spawn(self._fetch(span), name="read")
                pieces = await (spans[0].fetching or self._fetch(spans[0]))
                queue.is_sending = True
                yield pieces
                queue.is_sending = False
                del pieces
                queue.finish_first()

    def _open_remaining_blocks(self) -> BlockList | None:
        """Opens a paged list of the blocks that the first metadata lookup left out. Returns None if there are none."""
        context, blocks = self._context, self._answer.blocks
        position = blocks[-1].end if blocks else self._range.start
        if position >= self._range.end:
            return None
        query = GetBlocks(
            bucket=self._row.bucket,
            key=self._row.key,
            manifest=self._row.manifest,
            offset=position,
            length=self._range.end - position,
            limit=BLOCKS_PER_LOOK,
            even_deleted=True,
        )
        return context.pins.open_list(query, context.meta, context.clock, context.tasks)

    async def _fetch(self, span: Span) -> list[Buffer]:
        """Fetches a span. Its memory is lent to other readers during a slow fetch, but not once the data arrives."""
        if span.lease is not None:
            span.lease.lend_after(LEND_SECONDS)
        is_tiered = is_remote_tier(span.placed.owned.stored.profile)
        began = self._context.clock.monotonic() if is_tiered else 0.0
        pieces = await self._retry_if_begun(
            span.position, partial(self._read_plaintext, span.placed, span.position, span.length)
        )
        if is_tiered:
            span.tier_seconds = self._context.clock.monotonic() - began
            if span.tier:
                self._context.budgets.held.record_tier_read(span.tier, span.length, span.tier_seconds)
        if span.lease is not None:
            span.lease.cancel_lending()
        return list(pieces)

    async def _retry_if_begun[T](self, position: int, step: Callable[[], Awaitable[T]]) -> T:
        """Runs `step`, and retries transient failures once the download has begun.

        At the first byte there is no retry, because the client can still get an error response.
        """
        if position > self._range.start:
            last_attempt = self._context.clock.monotonic() + OUTAGE_STEPS * STEP_SECONDS
            while self._context.clock.monotonic() < last_attempt:
                try:
                    return await step()
                except (Busy, DeadlineExceeded, Unavailable) as error:
                    if _is_final(error):
                        raise
                await asyncio.sleep(AGAIN_SECONDS_MAX)
        return await step()

    async def _read_plaintext(self, placed: PlacedBlock, position: int, length: int) -> Sequence[Buffer]:
        stored = placed.content
        start = placed.start + position - placed.offset
        end = start + length
        deadline = self._compute_step_deadline()
        packed = self._unsealer.make_block_decoder(
            packing=stored.packing,
            length=stored.length,
            plain_length=stored.plain_length,
            position=placed.within,
            salt=placed.salt,
        )
        if packed is None:
            return await self._read_stored_bytes(placed, start, end, deadline)
        table, span = None, packed.table_span()
        if span is not None and (start, end) != (0, stored.plain_length):
            table = packed.read_table(_join_pieces(await self._read_stored_bytes(placed, *span, deadline)))
        first, last = packed.stored_range(start, end, table)
        data = _join_pieces(await self._read_stored_bytes(placed, first, last, deadline))
        if last - first <= UNPACK_INLINE_BYTES_MAX:
            return [packed.unpack(data, start, end, table)]
        loop = asyncio.get_running_loop()
        return [await loop.run_in_executor(self._context.hashing, packed.unpack, data, start, end, table)]

    async def _read_stored_bytes(self, placed: PlacedBlock, start: int, end: int, deadline: float) -> list[memoryview]:
        """Reads the stored bytes [start, end) of the block. Retries, at the new location if the block has moved."""
        owner, pause = Owner(bucket=placed.owned.bucket, key=placed.owned.key), AGAIN_SECONDS_MIN
        if self._last_moved is not None and self._last_moved.offset == placed.offset:
            placed = self._last_moved
        while True:
            stored = placed.owned.stored
            lend_after = 0.0 if is_remote_tier(stored.profile) else LEND_SECONDS  # local reads wait for no tier
            try:
                async with self._context.budgets.reading.hold(
                    end - start, deadline=deadline, line=self, lend_after=lend_after
                ):
                    return await read_member(
                        self._context.blocks,
                        stored,
                        placed.member,
                        owner=owner,
                        offset=start,
                        length=end - start,
                        deadline=deadline,
                    )
            except DeadlineExceeded:
                raise Unavailable("objects.read_stalled", "timed out reading the object data") from None
            except (Busy, Unavailable, Corrupt) as error:
                moved = (
                    None
                    if isinstance(error, Busy)
                    else await find_moved_block(self._context.meta, self._row, placed, deadline)
                )
                if moved is not None:
                    placed = self._last_moved = moved
                    continue
                is_first = placed.offset <= self._range.start
                is_fatal = _is_final(error) or (is_first and error.fields.get(KNOWN_DOWN))
                if is_fatal or self._context.clock.monotonic() + pause >= deadline:
                    raise
            await asyncio.sleep(pause)
            pause = backoff.double_pause(pause, AGAIN_SECONDS_MIN, AGAIN_SECONDS_MAX)

    def _compute_step_deadline(self) -> float:
        return self._context.clock.monotonic() + STEP_SECONDS


def _is_final(error: DwError) -> bool:
    """Returns whether waiting for a node, a device or a network would not make the block readable."""
    return isinstance(error, Corrupt) or error.code == AWAY or bool(error.fields.get(LONG_LOST))


def _join_pieces(pieces: Sequence[memoryview]) -> Buffer:
    return pieces[0] if len(pieces) == 1 else b"".join(pieces)
