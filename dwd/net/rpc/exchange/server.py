"""Serves one peer over one stream. Requests run concurrently, and responses are sent as they become ready.

Responses from one event loop iteration are sent in one message. A request has a task only if its handler starts one.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from dwd.base.errors import DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Carrier, Codec
from dwd.net.rpc.exchange.core.server import Call, ServerCore, ServerLimits
from dwd.net.rpc.exchange.watch import StallWatch
from dwd.runtime.tasks import Tasks

STALL_SECONDS = 30.0
"""How long a peer may go without reading responses before it counts as disconnected."""


class Rules[R, A](Protocol):
    """Tells a stream how to size responses and report errors for its kind of request."""

    def answer_bytes(self, request: R) -> int:
        """Returns the bytes to reserve for the response. It never raises; a malformed request is rejected later."""
        ...

    def size(self, answer: A) -> int: ...

    def refusal(self, request: R, error: Exception) -> A:
        """Returns the error response for a failed request."""
        ...

    def too_many(self) -> DwError:
        """Returns the error with which requests beyond `ServerLimits.requests_max` are rejected."""
        ...


class ServerStream[R, A, Message]:
    """Serves the requests of one stream.

    `handler(calls, stream)` receives the requests that may start, in order. It must respond to each once, now or later,
    with `answer`, `fail` or `respond_in_task`. If the handler returns an awaitable, reading pauses until that
    completes, which provides backpressure.

    `pause` returns the seconds to wait after each message, so that responses accumulate into a batch.
    """

    def __init__(
        self,
        carrier: Carrier[Message],
        codec: Codec[A, R, Message],
        rules: Rules[R, A],
        handler: Callable[[Sequence[Call[R]], ServerStream[R, A, Message]], Awaitable[None] | None],
        *,
        limits: ServerLimits | None = None,
        stall_seconds: float = STALL_SECONDS,
        pause: Callable[[], float] = float,
    ) -> None:
        self._carrier, self._codec, self._rules, self._handler = carrier, codec, rules, handler
        self._pause = pause
        self._loop = asyncio.get_running_loop()
        self._limits = limits or ServerLimits()
        self._core: ServerCore[R, A] = ServerCore(self._limits)
        self._end_reason: asyncio.Future[DwError | None] = self._loop.create_future()
        self._response_ready: asyncio.Future[None] | None = None
        self._room: asyncio.Future[None] | None = None
        self._watch = StallWatch(stall_seconds, self._end)
        self._tasks: Tasks | None = None

    @property
    def held_bytes(self) -> int:
        """The memory that this peer's requests and responses currently occupy."""
        return self._core.held_bytes

    async def run(self, tasks: Tasks) -> None:
        """Serves until the peer has finished and all responses are sent. Raises the error that broke the stream.

        The caller must close `tasks` afterwards, which cancels any running requests.
        """
        self._tasks = tasks
        _ = tasks.spawn(self._read(), name="read")
        _ = tasks.spawn(self._write(), name="write")
        try:
            reason = await self._end_reason
        finally:
            self._end(None)
        if reason is not None:
            raise reason

    def answer(self, call: Call[R], answer: A) -> None:
        """Queues a response. It is dropped if the request was already answered or the stream has ended."""
        size = self._rules.size(answer)
        if size > self._limits.answer_bytes_max:
            too_large = Unavailable(
                "exchange.answer_too_large", f"a response of {size} bytes exceeds the message size limit"
            )
            answer = self._rules.refusal(call.request, too_large)
            size = self._rules.size(answer)
        if self._core.answer(call, answer, size):
            self._wake_writer()

    def fail(self, call: Call[R], error: Exception) -> None:
        """Responds to the request with an error."""
        self.answer(call, self._rules.refusal(call.request, error))

    def respond_in_task(self, call: Call[R], work: Callable[[], Awaitable[A]]) -> None:
        """Runs `work` in a new task, and responds with its result or its error."""
        if self._tasks is None:
            return
        try:
            _ = self._tasks.spawn(self._run_and_respond(call, work), name="request")
        except DwError as error:
            self.fail(call, error)

    async def _run_and_respond(self, call: Call[R], work: Callable[[], Awaitable[A]]) -> None:
        try:
            answer = await work()
        except Exception as error:  # noqa: BLE001 - the edge: the peer must get an answer
            self.fail(call, error)
        else:
            self.answer(call, answer)

    async def _read(self) -> None:
        reason: DwError | None = Unavailable("exchange.lost", "lost the connection to the node")
        core = self._core
        try:
            while (message := await self._carrier.read()) is not None:
                for call in core.add_requests(self._decode_requests(message)):
                    self.fail(call, self._rules.too_many())
                await self._start_requests()
            core.finish()
            reason = None
        except DwError as error:
            reason = error
        finally:
            if reason is not None or core.is_finished:
                self._end(reason)

    def _decode_requests(self, message: Message) -> list[tuple[int, R, int, int]]:
        reserve = self._rules.answer_bytes
        return [(number, request, size, reserve(request)) for number, request, size in self._codec.split(message)]

    async def _start_requests(self) -> None:
        """Starts waiting requests as the flow control window allows. Returns once the next message may be read."""
        core = self._core
        while True:
            calls = core.start()
            if calls:
                held_up = self._handler(calls, self)
                if held_up is not None:
                    await held_up
            if core.can_read:
                return
            if not calls:
                self._room = self._loop.create_future()
                await self._room

    async def _write(self) -> None:
        reason: DwError | None = Unavailable("exchange.lost", "lost the connection to the node")
        core = self._core
        try:
            while not core.is_finished:
                answers = core.pop_batch()
                if answers:
                    await self._watch.write(self._carrier, self._codec.join(answers))
                    core.sent()
                    self._wake_reader()
                    if seconds := self._pause():
                        await asyncio.sleep(seconds)
                else:
                    self._response_ready = self._loop.create_future()
                    await self._response_ready
            reason = None
        except DwError as error:
            reason = error
        finally:
            self._end(reason)

    def _wake_writer(self) -> None:
        waiter, self._response_ready = self._response_ready, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    def _wake_reader(self) -> None:
        waiter, self._room = self._room, None
        if waiter is not None and not waiter.done():
            waiter.set_result(None)

    def _end(self, reason: DwError | None) -> None:
        if not self._end_reason.done():
            self._end_reason.set_result(reason)
        self._core.end()
        self._watch.stop()
