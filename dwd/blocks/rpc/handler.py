"""Serves streams of fragment requests for this node's devices.

Invariants:
* Each request in a message is executed and answered separately, at its own priority (`Purpose`).
* Puts with the same device and priority are written in one append, but fail independently.
* Background requests are read from the stream only as the memory budget allows.
* Responses are produced only as fast as the peer accepts them.
"""

import struct
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvalidArgument, InvariantViolation, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.base.units import MIB
from dwd.blocks.devices.fragments import Fetched, Purpose, PutFragment
from dwd.blocks.devices.ports import DeviceService
from dwd.blocks.rpc import wire
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.core.batches import Pieces, ScatteringCodec, count_bytes
from dwd.net.rpc.exchange.core.server import Call, ServerLimits
from dwd.net.rpc.exchange.server import ServerStream
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.tasks import Tasks

RECEIVED_BYTES_MAX = 192 * MIB
"""The limit on the total size of running client requests from all peers. Further requests get Busy."""
BACKGROUND_BYTES_MAX = 32 * MIB
"""The limit on repair bytes being written, over all peers. At the limit, the repair streams are not read."""
STREAM_LIMITS = ServerLimits(requests_max=2_048, window_bytes=64 * MIB)
"""The per-stream limits on running requests and on unsent response bytes."""

type Request = Call[memoryview]
type Stream = ServerStream[memoryview, Pieces, Buffer]

_log = structlog.get_logger("dwd.blocks")


class FragmentHandler:
    def __init__(self, local: DeviceService, clock: Clock, *, limits: ServerLimits = STREAM_LIMITS) -> None:
        self.local, self.clock, self._limits = local, clock, limits
        self._received_bytes = 0
        self.background = ByteBudget(clock, BACKGROUND_BYTES_MAX, name="repair fragments")

    async def serve(self, carrier: Carrier[Buffer]) -> None:
        """Serves one stream until it ends, and raises the error that broke it, if any."""
        async with Tasks("blocks.exchange", _log_failure) as tasks:
            requests = _Requests(self, tasks)
            await ServerStream(carrier, ScatteringCodec(), requests, requests.handle, limits=self._limits).run(tasks)

    async def execute_request(self, request: wire.Request, size: int) -> Pieces:
        """Executes one request of `size` bytes. Raises DwError, or struct.error if it is truncated."""
        with self._reserve_bytes(size):
            return await self._execute(request)

    async def put_many(self, fragments: Sequence[PutFragment], left_ms: int) -> list[Pieces]:
        """Writes a batch of fragments with the same device and purpose, and returns a response for each."""
        began = self.clock.monotonic()
        try:
            with self._reserve_bytes(0 if fragments[0].is_repair else sum(len(f.content) for f in fragments)):
                failures = await self.local.put_many(fragments, deadline=self.deadline(left_ms))
        except DwError as error:
            failures = [error for _ in fragments]
        success = wire.encode_put_response(self.clock.monotonic() - began)
        return [success if error is None else wire.error_response(error) for error in failures]

    @contextmanager
    def _reserve_bytes(self, size: int) -> Iterator[None]:
        """Counts `size` bytes against RECEIVED_BYTES_MAX for the context's duration. Raises Busy at the limit."""
        if self._received_bytes + size > RECEIVED_BYTES_MAX:
            raise Busy("blocks.server_full", f"too much data in flight: {self._received_bytes} bytes are being written")
        self._received_bytes += size
        try:
            yield
        finally:
            self._received_bytes -= size

    async def get(self, request: wire.Request) -> Pieces:
        """Reads a fragment. Raises DwError or struct.error."""
        key, offset, length, purpose = wire.decode_get(request)
        began = self.clock.monotonic()
        fetched = await self.local.get(
            request.device, key, offset=offset, length=length, deadline=self.deadline(request.left_ms), purpose=purpose
        )
        return self.build_get_response(request, fetched, began)

    def build_get_response(self, request: wire.Request, got: Fetched, began: float) -> Pieces:
        """Encodes the response to a read that started at the monotonic time `began`."""
        return wire.encode_get_response(got, self.clock.monotonic() - began if wire.is_traced(request) else None)

    async def _execute(self, request: wire.Request) -> Pieces:
        deadline = self.deadline(request.left_ms)
        match request.op:
            case wire.Op.PUT | wire.Op.GET:
                raise InvariantViolation("puts and gets are handled separately")
            case wire.Op.GET_MANY:
                wanted, purpose = wire.decode_get_many(request)
                return wire.encode_get_many_response(
                    await self.local.get_many(request.device, wanted, deadline=deadline, purpose=purpose)
                )
            case wire.Op.ABSENT:
                return wire.encode_absent_response(
                    await self.local.list_absent(request.device, bytes(request.body), deadline=deadline)
                )
            case wire.Op.DELETE:
                await self.local.delete(request.device, wire.decode_delete(request), deadline=deadline)
            case wire.Op.COPIES:
                await self.local.delete_copies(request.device, wire.decode_delete_copies(request), deadline=deadline)
            case wire.Op.LEFTOVERS:
                await self.local.delete_leftovers(request.device, wire.decode_delete(request), deadline=deadline)
            case wire.Op.HELD:
                blocks, verify = wire.decode_held_request(request)
                held = await self.local.held(request.device, blocks, verify=verify, deadline=deadline)
                return wire.encode_held_response(held)
            case wire.Op.PURGE:
                order, buckets = wire.decode_purge(request)
                return wire.encode_purge_response(
                    await self.local.purge(request.device, order, buckets, deadline=deadline)
                )
        return wire.encode_ok_response()

    def deadline(self, left_ms: int) -> float:
        return self.clock.monotonic() + left_ms / 1000


@frozen(kw_only=False)
class _Put:
    call: Request
    fragment: PutFragment
    left_ms: int


class _Requests:
    """Dispatches one stream's requests to the local devices. Implements the `Rules` protocol of `ServerStream`."""

    def __init__(self, server: FragmentHandler, tasks: Tasks) -> None:
        self._server, self._tasks = server, tasks

    def answer_bytes(self, request: memoryview) -> int:
        """Returns the maximum content size of the response to this request."""
        return wire.get_max_response_bytes(request)

    def size(self, answer: Pieces) -> int:
        return count_bytes(answer)

    def refusal(self, request: memoryview, error: Exception) -> Pieces:
        """Encodes the error response to a failed request. Unexpected errors are also logged."""
        if isinstance(error, (struct.error, IndexError)):
            return wire.error_response(InvalidArgument("blocks.request", "a fragment request is truncated"))
        if isinstance(error, DwError) and not isinstance(error, InvariantViolation):
            return wire.error_response(error)
        _log.error("fragment request failed", op=bytes(request[:1]).hex(), exc_info=error)
        return wire.error_response(StorageFailed("blocks.request_failed", "the request failed unexpectedly"))

    def too_many(self) -> DwError:
        """Returns the error for a request that exceeds the stream's limit on running requests."""
        return Busy("blocks.stream_full", "too many requests")

    def handle(self, calls: Sequence[Request], stream: Stream) -> Awaitable[None] | None:
        puts: dict[tuple[DeviceId, Purpose], list[_Put]] = {}
        for call in calls:
            try:
                request = wire.decode_request(call.request)
                match request.op:
                    case wire.Op.PUT:
                        fragment = wire.decode_put(request)
                        group = puts.setdefault((fragment.device, fragment.purpose), [])
                        group.append(_Put(call, fragment, request.left_ms))
                    case wire.Op.GET:
                        self._serve_read(call, request, stream)
                    case _:
                        stream.respond_in_task(call, partial(self._server.execute_request, request, call.size))
            except (DwError, struct.error) as error:
                stream.fail(call, error)
        repairs: list[list[_Put]] = []
        for (_, purpose), group in puts.items():
            if purpose is Purpose.CLIENT:
                _ = self._tasks.spawn(self._write_batch(group, stream), name="puts")
            else:
                repairs.append(group)
        return self._start_repairs(repairs, stream) if repairs else None

    def _serve_read(self, call: Request, request: wire.Request, stream: Stream) -> None:
        """Answers a client read immediately if it is in the page cache, and otherwise starts a task."""
        key, offset, length, purpose = wire.decode_get(request)
        if purpose is Purpose.CLIENT:
            began = self._server.clock.monotonic()
            if (cached := self._server.local.cached(request.device, key, offset, length)) is not None:
                stream.answer(call, self._server.build_get_response(request, cached, began))
                return
        stream.respond_in_task(call, partial(self._server.get, request))

    async def _start_repairs(self, groups: Sequence[list[_Put]], stream: Stream) -> None:
        """Starts repair writes as the memory budget allows.

        While these writes wait for memory, no further request is read from their stream. Clients use other streams.
        """
        for group in groups:
            size = sum(len(put.fragment.content) for put in group)
            deadline = self._server.deadline(max(put.left_ms for put in group))
            try:
                lease = await self._server.background.take(size, deadline=deadline, line=self)
            except Busy as error:
                for put in group:
                    stream.fail(put.call, error)
                continue
            writing = self._tasks.spawn(self._write_batch(group, stream), name="puts")
            writing.add_done_callback(lambda _, lease=lease: lease.release())  # type: ignore[misc]

    async def _write_batch(self, group: Sequence[_Put], stream: Stream) -> None:
        try:
            answers = await self._server.put_many([p.fragment for p in group], max(p.left_ms for p in group))
        except Exception as error:  # noqa: BLE001 - the edge: the peer must get an answer
            for put in group:
                stream.fail(put.call, error)
            return
        for put, answer in zip(group, answers, strict=True):
            stream.answer(put.call, answer)


def _log_failure(task: str, error: BaseException) -> None:
    _log.warning("fragment stream failed", task=task, error=str(error), hint="report it if it repeats")
