"""Executes the S3 requests that one gateway worker process forwards to the daemon.

The worker fetches each reply in steps (see `Step`). Each request buffers at most one chunk of its body and two chunks
of its reply.
"""

import asyncio
from contextlib import aclosing, suppress

from dwd.api.s3.server import S3Server
from dwd.base import wire
from dwd.base.errors import DwError, Unavailable
from dwd.base.units import KIB
from dwd.node.gateway_workers.messages import Forwarded, Step, encode_head
from dwd.node.gateway_workers.rate_checks import answer_rate_checks
from dwd.node.processes.calls import CALL_SECONDS, STALL_SECONDS, Handlers, IpcCall, Verb
from dwd.objects.download_pace import DownloadPace, current_pace
from dwd.runtime.files import Buffer
from dwd.runtime.observability import metrics, tracing
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks

PIECE_BYTES = 256 * KIB
WORKING_SECONDS = CALL_SECONDS / 3
"""The interval at which a slow request reports that it is still running."""

_PASSED = metrics.counter(
    "dwd.gateway.passed_on",
    "Requests that gateway workers forwarded to the daemon",
    "{request}",
    labels=("operation",),
    needed_by=Audience.PLANNERS,
)


class ForwardedRequests:
    """Tracks the requests that one worker has forwarded. They are canceled when `tasks` closes."""

    def __init__(self, server: S3Server, tasks: Tasks) -> None:
        self._server, self._tasks = server, tasks
        self._open: dict[int, tuple[_Request, asyncio.Task[None]]] = {}

    def handlers(self) -> Handlers:
        return {
            Verb.KEEP_RATE: self._check_rate,
            Verb.PASS_ON: self._start_request,
            Verb.NEXT: self._get_next_step,
            Verb.FEED: self._receive_body_piece,
            Verb.BREAK_BODY: self._receive_body_error,
            Verb.DROP: self._cancel_request,
        }

    async def _check_rate(self, call: IpcCall) -> bytes:
        return await answer_rate_checks(call.payload, self._server.keep_rate)

    async def _start_request(self, call: IpcCall) -> bytes:
        request, passed = _Request(), Forwarded.decode(call.payload)
        _PASSED.add(1, operation=passed.record.operation)
        task = self._tasks.spawn(request.run(self._server, passed), name="passed on")
        self._open[call.subject] = request, task
        task.add_done_callback(lambda _: self._open.pop(call.subject))
        return await request.next_step()

    async def _get_next_step(self, call: IpcCall) -> bytes:
        request = self._get_request(call)
        if call.payload and request.pace is not None:
            request.pace.apply_encoded(call.payload)
        return await request.next_step()

    async def _receive_body_piece(self, call: IpcCall) -> bytes:
        self._get_request(call).fed.put_nowait(call.payload)
        return b""

    async def _receive_body_error(self, call: IpcCall) -> bytes:
        self._get_request(call).fed.put_nowait(wire.decode(call.payload))
        return b""

    async def _cancel_request(self, call: IpcCall) -> bytes:
        if entry := self._open.get(call.subject):
            _ = entry[1].cancel()
        return b""

    def _get_request(self, call: IpcCall) -> _Request:
        if call.subject not in self._open:
            raise Unavailable("gateway.request_over", "the daemon abandoned the request", hint="retry the request")
        return self._open[call.subject][0]


class _Request:
    """One forwarded request. It also acts as the `BodySource` from which the S3 server reads the request body."""

    ready = False

    def __init__(self) -> None:
        self.fed = asyncio.Queue[bytes | DwError](1)
        self._steps = asyncio.Queue[bytes | Exception](1)
        self._wanted = asyncio.Event()
        """Set while the worker waits for a step that is not queued yet."""
        self.pace: DownloadPace | None = None

    async def run(self, server: S3Server, passed: Forwarded) -> None:
        """Executes the request. Returns once the worker has fetched the last `Step`, or stalls for STALL_SECONDS."""
        last: bytes | Exception = bytes([Step.END])
        try:
            with tracing.record_for_caller(server.clock, "daemon.carry_out", wanted=passed.traced) as recording:
                reply = await server.carry_out(passed.target, passed.headers, self, passed.record)
            head = encode_head(reply, passed.record, recording.encode() if recording else b"")
            if reply.stream is None:
                await self._send_step(Step.HEAD, head)
                await self._send_pieces([reply.body])
            else:
                self.pace = current_pace()
                async with aclosing(reply.stream):
                    await self._send_step(Step.HEAD, head)
                    await self._send_pieces(reply.ahead)
                    await self._wait_if_paced()
                    async for chunk in reply.stream:
                        await self._send_pieces(chunk if isinstance(chunk, list) else [chunk])
                        del chunk
                        await self._wait_if_paced()
        except Exception as error:  # noqa: BLE001 - `next_step` raises it
            last = error
        with suppress(TimeoutError):
            async with asyncio.timeout(STALL_SECONDS):
                await self._steps.put(last)
                await self._steps.join()

    async def read(self) -> bytes:
        await self._send_step(Step.WANTS_BODY)
        async with asyncio.timeout(STALL_SECONDS):
            piece = await self.fed.get()
        if isinstance(piece, DwError):
            raise piece
        return piece

    async def next_step(self) -> bytes:
        if self._steps.empty():
            self._wanted.set()
        try:
            async with asyncio.timeout(WORKING_SECONDS):
                step = await self._steps.get()
        except TimeoutError:
            return bytes([Step.WORKING])
        self._steps.task_done()
        if isinstance(step, Exception):
            raise step
        return step

    async def _wait_if_paced(self) -> None:
        if self.pace is not None and self.pace.span_bytes:
            async with asyncio.timeout(STALL_SECONDS):
                await self._wanted.wait()

    async def _send_pieces(self, span: list[Buffer]) -> None:
        while span:
            data = memoryview(span.pop(0))
            for start in range(0, len(data), PIECE_BYTES):
                await self._send_step(Step.PIECE, data[start : start + PIECE_BYTES])

    async def _send_step(self, step: Step, payload: Buffer = b"") -> None:
        async with asyncio.timeout(STALL_SECONDS):
            await self._steps.put(bytes([step]) + payload)
        self._wanted.clear()
