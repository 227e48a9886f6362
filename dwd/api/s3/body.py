"""Reads the body of an upload: removes its chunk framing, verifies it, and yields it in buffers.

A small body is read whole. For a larger body, the client's speed is measured at the start of each storage block:
* A fast client's data fills one buffer per block, and is hashed on a worker thread. The buffer is leased from the
  memory budget `filling`.
* A slow client's data is passed on as it arrives. `dwd.objects.upload` then bounds the memory that it uses.

A client that sends nothing is timed out by the `BodySource`, not by `UploadBody`.

Invariants:
* A yielded buffer is never written again.
* `chunks` returns normally only if the length, signatures and digests were right.
* When memory is scarce, a leased buffer waits for its client for at most FILL_STEPS intervals of `step_seconds`.

Hazard: if another process forwards the request, canceling `BodySource.read` loses bytes. So reads run in a separate
task, which is not canceled when the client is slow. If a partly filled block is passed on, the task finishes its
current read and keeps those bytes for the next buffer.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from concurrent.futures import Executor
from contextlib import aclosing, asynccontextmanager
from typing import Protocol

from dwd.api.s3.core.chunked import ChunkData, ChunkedDecoder, Event
from dwd.api.s3.core.payload import PUT_BYTES_MAX, Framing, PayloadPlan, entity_too_large_error
from dwd.api.s3.core.pieces import Pieces
from dwd.api.s3.core.verification import ChunkSigning, Verifier
from dwd.api.s3.document_buffers import DOCUMENTS
from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB
from dwd.net.middleware.request import SAMPLE_BYTES
from dwd.objects.upload_budgets import PARTIAL_BLOCKS, SMALL_UPLOAD_BYTES
from dwd.objects.values import Checksum
from dwd.runtime.budget import ByteBudget, Lease
from dwd.runtime.buffers import allocate_write_once
from dwd.runtime.files import Buffer

SMALL_BODY_BYTES = 128 * KIB
OFFLOAD_BYTES = 128 * KIB
"""The minimum size of a buffer that is hashed on a worker thread. Smaller buffers are cheaper to hash inline."""
HEAD_BYTES = 256 * KIB
"""The number of bytes that a client must send in each interval of `step_seconds` to count as fast."""
FILL_STEPS = 4
SPARE_FILL_STEPS = BLOCK_BYTES // HEAD_BYTES
"""The maximum number of `step_seconds` intervals to wait for a block to fill while memory is plentiful.

If there is no memory for another buffer, the lower limit FILL_STEPS applies. Waiting longer helps, because a partial
block is copied twice, which fragments the heap.
"""
PIECE_BYTES, PIECE_SECONDS = 64 * KIB, 10.0
"""A slow client's data is passed on once PIECE_BYTES are buffered, or when more arrives after PIECE_SECONDS."""

if SMALL_BODY_BYTES > OFFLOAD_BYTES:
    raise InvariantViolation("small bodies must be verified inline")


class BodySource(Protocol):
    """A reader of a request body's raw bytes."""

    @property
    def ready(self) -> bool:
        """Whether it is certain that `read` will not wait."""
        ...

    async def read(self) -> bytes:
        """Returns the next available bytes, or b"" at the end.

        Raises InvalidArgument s3.incomplete_body (the client went away), s3.request_timeout.
        """
        ...


@asynccontextmanager
async def body_timeout(seconds: float) -> AsyncIterator[None]:
    """Limits how long a client may take to send its request body. Raises InvalidArgument s3.request_timeout."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise InvalidArgument(
            "s3.request_timeout", "The request body was sent too slowly. Send it faster, or in smaller parts."
        ) from None


class _Block:
    """A buffer that is being filled. For a signed body, it also collects the chunk boundaries."""

    def __init__(self, size: int, *, signed: bool) -> None:
        self.missing = size
        self._view, self._content = allocate_write_once(size)
        self._filled, self._signed = 0, signed
        self._events: list[Event] = []

    def append(self, data: Buffer) -> None:
        """Copies `data` into the buffer. The caller must make sure that it fits."""
        start, self.missing = self._filled, self.missing - len(data)
        self._filled += len(data)
        self._view[start : self._filled] = data

    def fill_from(self, pieces: Pieces) -> None:
        while self.missing and pieces:
            event = pieces.pop()
            if isinstance(event, ChunkData):
                data, start = event.data, self._filled
                if len(data) > self.missing:
                    pieces.put_back(data[self.missing :])
                    data = data[: self.missing]
                self.append(data)
                if self._signed:
                    self._events.append(ChunkData(self._content[start : self._filled]))
            elif self._signed:
                self._events.append(event)

    def pop_contents(self) -> tuple[memoryview, list[Event]]:
        """Returns the data and chunk events received so far, and closes the block.

        A partial block is copied, to free the rest of its buffer.
        """
        data = memoryview(bytes(self._view[: self._filled])) if self.missing else self._content
        events = self._events
        self.close()
        return data, events

    def close(self) -> None:
        self._view = self._content = memoryview(b"")
        self._events, self.missing = [], 0


class UploadBody:
    """An upload's `Body`, which is read from a `BodySource`, decoded and verified.

    Buffers are leased from the memory budget `filling`. `seconds_for` returns how long to wait for a lease of a given
    size.
    """

    def __init__(
        self,
        source: BodySource,
        plan: PayloadPlan,
        signing: ChunkSigning | None,
        executor: Executor | None,
        *,
        filling: ByteBudget,
        seconds_for: Callable[[int], float],
        step_seconds: float,
    ) -> None:
        self._source = source
        self._length = plan.length
        self.bytes_max = PUT_BYTES_MAX if plan.length is None else plan.length
        """An upper bound on the body's size."""
        self.checksum_kind = plan.declared.kind
        self.verified_md5 = plan.declared.md5
        """The declared MD5 that `chunks` verifies, or None. See `dwd.objects.upload_port.get_verified_md5`."""
        self._verifier = Verifier(plan, signing)
        self._executor = executor
        self._signed = plan.framing is Framing.CHUNKED_SIGNED
        self._decoder = (
            None if plan.framing is Framing.PLAIN else ChunkedDecoder(signed=self._signed, trailers=plan.trailers)
        )
        self._filling = filling
        self._seconds_for = seconds_for
        self._step_seconds = step_seconds
        self._waiting = Pieces()
        self._taken = 0
        self._has_ended = False
        self._filler: asyncio.Task[None] | None = None
        self._hashing: asyncio.Future[None] | None = None
        self.sample = b""
        """The first bytes of the body, once they have arrived."""

    @property
    def length(self) -> int | None:
        return self._length

    def checksum(self) -> Checksum | None:
        return self._verifier.checksum

    async def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the decoded body in buffers, and raises if verification fails. Call it only once."""
        if self.bytes_max <= SMALL_BODY_BYTES:
            data = await (self._read_small_plain() if self._decoder is None else self._read_small_chunked())
            if data:
                self.sample = bytes(data[:SAMPLE_BYTES])
                yield data
            return
        try:
            while room := min(BLOCK_BYTES - self._taken % BLOCK_BYTES, self.bytes_max - self._taken):
                is_fast = await self._await_bytes(room)
                if not self._waiting.size:
                    break
                lease = await self._lease_buffer(room) if is_fast else None
                try:
                    yield await self._read_piece(room if lease else min(room, self._waiting.size))
                finally:
                    if lease:
                        lease.release()
            if self._hashing is not None:
                await self._hashing
            self._verifier.update(memoryview(b""), await self._read_trailing_frames())
            self._finish_verification()
        finally:
            self._waiting = Pieces()  # the traceback of an error may keep this object alive
            if self._filler is not None and self._filler.cancel():
                _ = await asyncio.wait({self._filler})
            self._filler = None

    async def read_all(self, bytes_max: int) -> bytes:
        """Returns the whole body. Raises InvalidArgument s3.malformed_xml if it exceeds `bytes_max`, or Busy."""
        if (self._length or 0) <= bytes_max:
            async with aclosing(self.chunks()) as chunks:
                if (document := await DOCUMENTS.read(chunks, bytes_max)) is not None:
                    return document
        raise InvalidArgument("s3.malformed_xml", "The XML you provided is too long.", max_size_allowed=bytes_max)

    async def _read_small_plain(self) -> Buffer:
        data = b""
        while piece := await self._source.read():
            data += piece
            if len(data) > self.bytes_max:
                raise _too_long_error()
        self._verifier.update(memoryview(data), [])
        self._finish_verification()
        return data

    async def _read_small_chunked(self) -> Buffer:
        while await self._receive():
            if self._waiting.size > self.bytes_max:
                raise _too_long_error()
        pieces: list[Buffer] = []
        events: list[Event] = []
        while self._waiting:
            event = self._waiting.pop()
            if self._signed:
                events.append(event)
            if isinstance(event, ChunkData):
                pieces.append(event.data)
        data = pieces[0] if len(pieces) == 1 else b"".join(pieces)
        self._verifier.update(memoryview(data), events)
        self._finish_verification()
        return data

    async def _await_bytes(self, room: int) -> bool:
        """Waits until there are enough bytes to pass on, or the body ends.

        Returns True if the bytes start a block and arrived within `step_seconds`, which means that the client is fast.
        """
        began, starts_block = self._filling.deadline_after(0), not self._taken % BLOCK_BYTES
        if self._filler is not None:
            await self._filler
            self._filler = None
        is_small = starts_block and HEAD_BYTES < room <= SMALL_UPLOAD_BYTES
        lease = PARTIAL_BLOCKS.try_take(room) if is_small else None  # gathering a small block whole saves a task
        head_bytes = room if lease else HEAD_BYTES
        try:
            while True:
                seconds, size = self._filling.deadline_after(0) - began, self._waiting.size
                is_fast = starts_block and seconds < self._step_seconds
                if size >= min(room, head_bytes if is_fast else PIECE_BYTES):
                    return is_fast
                if (size and seconds >= PIECE_SECONDS) or not await self._receive():
                    return False
        finally:
            if lease:
                lease.release()

    async def _lease_buffer(self, room: int) -> Lease | None:
        """Leases memory for a buffer, waiting if none is free. Raises Busy.

        A body that is not known to exceed SMALL_UPLOAD_BYTES never waits: it gets None instead.
        """
        if (self._length or self._taken) <= SMALL_UPLOAD_BYTES:
            return self._filling.try_take(room, line=self)
        return await self._filling.take(room, deadline=self._filling.deadline_after(self._seconds_for(room)), line=self)

    async def _read_piece(self, size: int) -> memoryview:
        """Returns the next `size` bytes, or fewer if the client slows or the body ends, and starts verifying them."""
        block = _Block(size, signed=self._signed)
        try:
            block.fill_from(self._waiting)
            if block.missing:
                await self._fill_while_fast(block)
            data, events = block.pop_contents()
        except BaseException:
            block.close()  # the traceback must not keep the buffer
            raise
        self._taken += len(data)
        if self._hashing is not None:
            await self._hashing
        self._hashing = self._start_verification(data, events)
        if len(self.sample) < SAMPLE_BYTES:
            self.sample += data[: SAMPLE_BYTES - len(self.sample)]
        return data

    async def _fill_while_fast(self, block: _Block) -> None:
        self._filler = asyncio.create_task(self._fill_block(block))  # noqa: TID251 - `chunks` awaits it
        self._filler.add_done_callback(_consume_exception)
        for step in range(SPARE_FILL_STEPS):
            if step >= FILL_STEPS and self._filling.free < BLOCK_BYTES:
                return
            missing = block.missing
            _ = await asyncio.wait({self._filler}, timeout=self._step_seconds)
            if self._filler.done():
                self._filler.result()
                return
            if missing - block.missing < HEAD_BYTES and not self._source.ready:
                return

    async def _fill_block(self, block: _Block) -> None:
        """Reads into the block until it is full or the body ends.

        Data without chunk framing is copied directly into the block if it fits. This keeps the order, because
        `_waiting` is empty while the block has room.
        """
        while block.missing and not self._has_ended:
            piece = await self._source.read()
            if self._decoder is None and 0 < len(piece) <= block.missing:
                block.append(piece)
            elif self._enqueue_piece(piece):
                block.fill_from(self._waiting)

    async def _read_trailing_frames(self) -> list[Event]:
        """Reads the framing after the last payload byte. Raises InvalidArgument if more payload follows."""
        events: list[Event] = []
        while (event := await self._read_event()) is not None:
            if isinstance(event, ChunkData):
                raise (
                    _too_long_error()
                    if self._length is not None
                    else entity_too_large_error(self._taken + len(event.data))
                )
            events.append(event)
        return events

    async def _read_event(self) -> Event | None:
        """Returns the next payload piece or chunk end, or None at the end of the body."""
        while not self._waiting:
            if not await self._receive():
                return None
        return self._waiting.pop()

    async def _receive(self) -> bool:
        """Queues the next bytes of the source. Returns False at its end."""
        return not self._has_ended and self._enqueue_piece(await self._source.read())

    def _enqueue_piece(self, piece: bytes) -> bool:
        if not piece:
            self._has_ended = True
            return False
        self._waiting.extend([ChunkData(memoryview(piece))] if self._decoder is None else self._decoder.feed(piece))
        return True

    def _start_verification(self, block: memoryview, events: list[Event]) -> asyncio.Future[None] | None:
        if self._executor is None or self._verifier.checks_only_length or len(block) < OFFLOAD_BYTES:
            self._verifier.update(block, events)
            return None
        hashing = asyncio.get_running_loop().run_in_executor(self._executor, self._verifier.update, block, events)
        # Whoever stops reading early never awaits it; its error is then of no interest to anyone.
        hashing.add_done_callback(_consume_exception)
        return hashing

    def _finish_verification(self) -> None:
        trailers: dict[str, str] = {}
        if self._decoder is not None:
            self._decoder.finish()
            trailers = self._decoder.trailers
        self._verifier.finish(trailers)


def _consume_exception(future: asyncio.Future[None]) -> None:
    if not future.cancelled():
        future.exception()


def _too_long_error() -> InvalidArgument:
    return InvalidArgument("s3.incomplete_body", "The request body is longer than the length you specified.")
